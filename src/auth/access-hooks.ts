/** Authentication and authorization hooks for programs that embed the broker. */
import { errorMessage } from '../../core/errors.ts'
import { isMapping } from '../../core/json-value.ts'
import type {
  Access,
  AccessClient,
  Credentials,
  CredentialSource,
  Verdict,
} from '../../core/ports/access-policy.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { ClientRule } from './client-acl.ts'
import { grantOf } from './client-grant.ts'
import { DELAY, RECEIVE, type RuleSource } from './rule-source.ts'
import { busy, denied, UNKNOWN } from './verdicts.ts'

type Answer = boolean | undefined

/** An `authenticate` hook result that accepts the client and sets its identity or permissions. */
export interface Admission {
  /** The client's user name; by default the one in CONNECT. */
  readonly username?: string
  /** The client is disconnected at this time. */
  readonly expiresAt?: Date
  /** Bypasses all ACLs. */
  readonly isSuperuser?: boolean
  /** A per-client ACL, combined with the other ACLs. The first matching rule decides. */
  readonly acl?: readonly ClientRule[]
}

export interface AccessHooks {
  /**
   * Authenticates a CONNECT that has no authentication method. Runs before the configured sources; undefined passes the
   * client on to them. In-process clients bypass the hook. `certificate` is set only if it is valid. A hook that throws, rejects or
   * returns another type refuses the client.
   */
  readonly authenticate?: (
    client: Omit<Credentials, 'isAbandoned'>,
  ) => Answer | Admission | Promise<Answer | Admission>
  /**
   * Decides whether a client may publish to a topic (`write`) or receive its messages (`read`). A denial from the hook, `auth.aclFile` or
   * the client's own ACL wins; otherwise one of the three must allow. Superusers and in-process clients bypass the hook. It runs on the
   * message path and must be synchronous. Results may be cached per client and topic until `GrapevineNode.reauthorize` or a reload. A hook
   * that throws denies.
   */
  readonly authorize?: (client: AccessClient, access: Access, topic: string) => Answer
}

/** A hook has timed out, or has too many calls pending. */
export class HookBusyError extends Error {}

export function hookCredentials(
  authenticate: NonNullable<AccessHooks['authenticate']>,
  hasAuthorizer = false,
): CredentialSource {
  return { check: (credentials, done) => void ask(credentials).then(done) }

  async function ask(credentials: Credentials): Promise<Verdict> {
    const { clientId, username: claimed, password, remote, certificate: shown } = credentials
    try {
      const certificate = shown?.fault === undefined ? shown : undefined
      const answer = await authenticate({ clientId, username: claimed, password, remote, certificate })
      if (answer === undefined) return UNKNOWN
      if (answer === false) return denied('refused by the authenticate hook')
      const admission = answer === true ? {} : admissionOf(answer)
      const { username: named = claimed, expiresAt, isSuperuser, acl } = admission
      const username = named === '' ? undefined : named
      const claims = { expiresAt: expiresAt && expiresAt.getTime() / 1000, isSuperuser, acl }
      return { type: 'allowed', username, grant: grantOf(claims, { clientId, username }, hasAuthorizer) }
    } catch (error) {
      const detail = `the authenticate hook failed: ${errorMessage(error)}`
      return error instanceof HookBusyError ? busy(detail) : { type: 'refused', reasonCode: 0x80, detail }
    }
  }
}

/** Throws unless the hook's result is an object other than an array or `Error`, so that `0`, `''`, `null` or `[]` cannot admit a client. */
function admissionOf(answer: unknown): Admission {
  if (!isMapping(answer) || answer instanceof Error)
    throw new Error('it must return true, false, undefined or an object')
  const { username } = answer
  if (username !== undefined && typeof username !== 'string') throw new Error('username must be a string')
  return answer
}

export class HookRules implements RuleSource {
  readonly #authorize: NonNullable<AccessHooks['authorize']>
  readonly #logger: Logger

  constructor(authorize: NonNullable<AccessHooks['authorize']>, logger: Logger) {
    this.#authorize = authorize
    this.#logger = logger
  }

  judge(client: AccessClient, action: number, topic: string): Answer {
    if ((action & DELAY) !== 0) return undefined
    const access = action === RECEIVE ? 'read' : 'write'
    try {
      const answer: unknown = this.#authorize(client, access, topic) ?? undefined
      if (answer === undefined || typeof answer === 'boolean') return answer
      // A promise might resolve to a denial, so deny access. Handle its rejection, which could otherwise end the process.
      if (answer instanceof Promise) answer.catch(() => undefined)
      throw new Error('it must return true, false or undefined, and cannot be async')
    } catch (error) {
      const { clientId } = client
      this.#logger.warn('the authorize hook failed; access is denied', {
        event: 'auth.hook-failed',
        clientId,
        access,
        topic,
        error: errorMessage(error),
      })
      return false
    }
  }

  /** Always true: the hook decides only for topic names, so any filter may match a readable topic. */
  mayReadSome(): boolean {
    return true
  }
}
