/**
 * Records how a client logged in, and tells later whether that access has been revoked. Wills and delayed messages need this, because they
 * can outlive the connection, the process and the node. A source that cannot be reached revokes nothing.
 */
import type { AccessPolicy, Grant } from '../../../core/ports/access-policy.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { StoredLogin } from '../../../core/ports/storage/session-journal.ts'
import type { RequestingClient, TopicRequest } from '../../../core/ports/topic-authorizer.ts'
import { within } from '../../../core/promises.ts'
import { TokenKey } from '../../../core/token-key.ts'

/** The fields of a connection that `loginOf` reads. */
export interface LoginFacts {
  /** The authenticated user. */
  readonly username?: string | undefined
  readonly claimedUsername?: string | undefined
  /** The client's `address:port`. Only a connection has one. */
  readonly remote?: string
  readonly grant?: Grant | undefined
  readonly authorization?: { readonly isSuperuser: boolean } | undefined
}

export type PublishRequest = Pick<TopicRequest, 'topic' | 'qos' | 'retain'>

/** A message that a client has left behind. */
interface LeftMessage extends Pick<RequestingClient, 'clientId' | 'username'> {
  readonly login: StoredLogin | undefined
  /** The publish that the authorization service allowed. If it is unknown, the service is not asked. */
  readonly request: PublishRequest | undefined
}

export type Revocation = 'key-withdrawn' | 'denied-by-service'

/** How long a message waits for the key set and the authorization service. */
const ANSWER_WAIT_MS = 3000
/** Shared, so that it costs a session no memory. */
const FILE_LOGIN: StoredLogin = { isFileUser: true }

/** Returns undefined if there is nothing to record. */
export function loginOf(connection: LoginFacts, policy: AccessPolicy): StoredLogin | undefined {
  const { username, claimedUsername, remote, grant, authorization } = connection
  const fromFile = isFileUser(policy, username) ? FILE_LOGIN : undefined
  const fromToken = grant?.proof instanceof TokenKey ? { key: grant.proof.fingerprint } : undefined
  if (remote === undefined || authorization?.isSuperuser !== false)
    return fromToken ? { ...fromFile, ...fromToken } : fromFile
  const claimed = username === undefined && claimedUsername ? { claimedUsername } : undefined
  return { ...fromFile, ...fromToken, remote, ...claimed }
}

/**
 * True if the user was in `auth.passwordFile` or `auth.scram.file` at login, and is now in neither. False if the user has moved to the
 * directory, or this node has no such file.
 */
export function isRemovedFileUser(
  policy: AccessPolicy,
  username: string | undefined,
  login: StoredLogin | undefined,
): boolean {
  if (login?.isFileUser !== true) return false
  if ((policy.fileNames?.logins.size ?? 0) === 0 || isFileUser(policy, username)) return false
  return policy.rules?.users?.mark(username, undefined) === undefined
}

function isFileUser({ fileNames }: AccessPolicy, username: string | undefined): boolean {
  return username !== undefined && fileNames?.logins.values().some(users => users.has(username)) === true
}

/** True if `findRevocation` has a key set or a service to ask. */
export function isRevocable(login: StoredLogin | undefined): boolean {
  return (login?.key ?? login?.remote) !== undefined
}

/** Asks the token keys, and then the authorization service. Never rejects. */
export async function findRevocation(
  { tokenKeys, authorizer }: AccessPolicy,
  clock: Clock,
  { clientId, username, login = {}, request }: LeftMessage,
): Promise<Revocation | undefined> {
  const { key, remote, claimedUsername } = login
  if (key !== undefined && tokenKeys !== undefined) {
    const isWithdrawn = await within(clock, ANSWER_WAIT_MS, tokenKeys.isWithdrawn(key))
    if (isWithdrawn === true) return 'key-withdrawn'
  }
  if (remote === undefined || request === undefined || authorizer === undefined) return undefined
  const client = { clientId, username, claimedUsername, remote, isAbandoned: false }
  const answering = authorizer.authorize(client, { action: 'publish', ...request })
  const answer = await within(clock, ANSWER_WAIT_MS, answering)
  client.isAbandoned = true // skips the request if it is still queued
  return answer === false ? 'denied-by-service' : undefined
}
