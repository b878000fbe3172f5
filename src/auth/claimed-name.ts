/** A user name in CONNECT that no source has verified. The client stays anonymous, but the ACL file's denials for that name apply too. */
import type { Grant, PerClientAcl } from '../../core/ports/access-policy.ts'
import { ClientAcl } from './client-acl.ts'
import type { RuleSource } from './rule-source.ts'

const PREFIX = 'claimed:'

/** Takes the place of the client's own ACL, so that the name is stored with its session and its will, and migrates with them. */
export class ClaimedName implements PerClientAcl {
  readonly #name: string
  /** The ACL of a token that has no user name. */
  readonly #acl: ClientAcl | undefined

  private constructor(name: string, acl: ClientAcl | undefined) {
    this.#name = name
    this.#acl = acl
  }

  /** See `AccessRules.claim`. */
  static addTo(grant: Grant | undefined, name: string, sources: readonly RuleSource[]): Grant | undefined {
    const own = grant?.rules
    if (own !== undefined && !(own instanceof ClientAcl)) return grant
    const isNeeded = sources.some(({ forClaimedNames }) => forClaimedNames !== undefined)
    return isNeeded ? { ...grant, rules: new ClaimedName(name, own) } : grant
  }

  /** Reads the result of `serialize`, of this class or of `ClientAcl`. Returns undefined if the text is invalid. */
  static restore(text: string): PerClientAcl | undefined {
    if (!text.startsWith(PREFIX)) return ClientAcl.restore(text)
    const [, stored = '', name] = /^([^\n]*)\n(.*)$/s.exec(text.slice(PREFIX.length)) ?? []
    const acl = stored === '' ? undefined : ClientAcl.restore(stored)
    return name === undefined || (stored !== '' && acl === undefined) ? undefined : new ClaimedName(name, acl)
  }

  /** Returns the sources that a client's own rules add to the node's `sources`. */
  static sourcesOf(own: Grant['rules'], clientId: string, sources: readonly RuleSource[]): RuleSource[] {
    if (!(own instanceof ClaimedName)) return own instanceof ClientAcl ? [own] : []
    const named = { clientId, username: own.#name }
    const denials = sources
      .flatMap(({ forClaimedNames }) => forClaimedNames ?? [])
      .map((source): RuleSource => ({
        judge: (_client, ...request) => (source.judge(named, ...request) === false ? false : undefined),
        judgeFilter: filter => (source.judgeFilter?.(filter, named) === 'refused' ? 'refused' : 'accepted'),
        mayReadSome: () => false,
      }))
    return own.#acl === undefined ? denials : [...denials, own.#acl]
  }

  /** The JSON of an ACL has no line break. */
  serialize(): string {
    return `${PREFIX}${this.#acl?.serialize() ?? ''}\n${this.#name}`
  }

  equals(other: PerClientAcl): boolean {
    return other instanceof ClaimedName && other.serialize() === this.serialize()
  }
}
