/**
 * The permissions of a session's client, derived from its user, its own ACL and the broker-wide ACL.
 *
 * While the client is offline, the permissions of its last login apply, also after a restart, a migration or a failover. A session that
 * release 0.2.0 or earlier stored or handed over may have no identity; its queued messages are then checked when the client reconnects.
 */
import type { ClientId } from '../../../core/ids.ts'
import type {
  AccessPolicy,
  ClientRights,
  Grant,
  PerClientAcl,
  WasOfflineAt,
} from '../../../core/ports/access-policy.ts'
import type { StoredIdentity } from '../../../core/ports/storage/session-journal.ts'
import type { QoS } from '../../../core/qos.ts'

/** A string is `any` for a superuser, or else a stored ACL that the node cannot evaluate and only passes on. */
type OwnRules = PerClientAcl | string | undefined

interface Identity {
  readonly username: string | undefined
  readonly given: OwnRules
  readonly stamp: string | undefined
}

export class SessionRights {
  /** The rights of a session whose identity is not known yet. They restrict nothing. */
  static readonly unidentified = new SessionRights(undefined, undefined, undefined)
  /** Like `unidentified`, on a node that has an ACL. */
  static readonly #unverified = new SessionRights(undefined, undefined, undefined)
  /** Shared by the anonymous clients that are unrestricted and were granted no rules of their own. Their identity is not stored. */
  static readonly #anonymous = new SessionRights('', undefined, undefined)
  /** The user that the client last authenticated as; empty if anonymous, undefined if unknown. */
  readonly username: string | undefined
  readonly #ownRules: OwnRules
  /** Undefined if the client is unrestricted or its identity is unknown. */
  readonly #rights: ClientRights | undefined
  /** See `IdentityStamps`. */
  readonly stamp: string | undefined
  /** True if `stamp` has changed without a login, until `Reauthorization` has stored it. */
  isStampUnsaved = false

  private constructor(
    username: string | undefined,
    ownRules: OwnRules,
    rights: ClientRights | undefined,
    stamp?: string,
  ) {
    this.stamp = stamp
    this.username = username
    this.#ownRules = ownRules
    this.#rights = rights
  }

  /** Computes the permissions of a client that has logged in. An empty `username` means anonymous. */
  static of(
    clientId: ClientId,
    { rules }: AccessPolicy,
    username: string,
    ownRules: Grant['rules'],
  ): SessionRights {
    const client = { clientId, username: username || undefined }
    const rights = rules?.rightsOf(client, ownRules)
    if (username === '' && ownRules === undefined && rights === undefined) return SessionRights.#anonymous
    return new SessionRights(username, ownRules, rights, rules?.users?.stamps.update(client, ownRules))
  }

  /** Computes the permissions of a stored or migrated session. */
  static restore(
    clientId: ClientId,
    policy: AccessPolicy,
    { username, grant, stamp }: StoredIdentity,
    wasOfflineAt?: WasOfflineAt,
  ): SessionRights {
    return SessionRights.#recompute(
      clientId,
      policy,
      { username: grant?.username ?? username, given: grant?.rules, stamp },
      wasOfflineAt,
    )
  }

  /** Unlike `of`, this keeps the identity for `record` even if no ACL applies here, because one may apply on the next owner. */
  static #recompute(
    clientId: ClientId,
    { rules }: AccessPolicy,
    { username, given, stamp: known }: Identity,
    wasOfflineAt: WasOfflineAt | undefined,
  ): SessionRights {
    const client = { clientId, username: username || undefined }
    if (username === undefined)
      return rules?.rightsOf(client, undefined) ? SessionRights.#unverified : SessionRights.unidentified
    const own = typeof given !== 'string' || given === 'any' ? given : rules?.restoreAcl(given)
    if (own === undefined && given !== undefined) return new SessionRights(username, given, undefined, known)
    const stamp = rules?.users?.stamps.update({ ...client, stamp: known }, own, wasOfflineAt) ?? known
    const rights = rules?.rightsOf(stamp === undefined ? client : { ...client, stamp }, own)
    const next = new SessionRights(username, own, rights, stamp)
    next.isStampUnsaved = stamp !== known
    return next
  }

  /** Returns the same client's permissions under the current ACL. */
  reauthorized(clientId: ClientId, policy: AccessPolicy, wasOfflineAt?: WasOfflineAt): SessionRights {
    if (this === SessionRights.#anonymous) return SessionRights.of(clientId, policy, '', undefined)
    const identity = { username: this.username, given: this.#ownRules, stamp: this.stamp }
    const next = SessionRights.#recompute(clientId, policy, identity, wasOfflineAt)
    if (this.isStampUnsaved) next.isStampUnsaved = true
    return next
  }

  /** True if these permissions were computed for this user ('' if anonymous) and this client-specific ACL. */
  isForIdentity(username: string, ownRules: Grant['rules']): boolean {
    return username === this.username && areSame(ownRules, this.#ownRules)
  }

  /** True if an ACL applies to the client. */
  get isLimited(): boolean {
    return this.#rights !== undefined
  }

  /** True if an ACL may deny the client what `mayRead` allows, but cannot be applied until the client reconnects. */
  get isUnverified(): boolean {
    const own = this.#ownRules
    if (this.#rights?.isUnverified === true) return true
    return this === SessionRights.#unverified || (typeof own === 'string' && own !== 'any')
  }

  /** Returns the identity to store and to migrate. */
  record(): StoredIdentity {
    const username = this.username
    const own = this.#ownRules
    if (username === undefined || this === SessionRights.#anonymous) return {}
    const stamp = this.stamp === undefined ? undefined : { stamp: this.stamp }
    if (own === undefined) return { username, ...stamp }
    return { grant: { username, rules: typeof own === 'string' ? own : own.serialize() }, ...stamp }
  }

  mayRead(topic: string): boolean {
    return this.#rights === undefined || this.#rights.mayRead(topic)
  }

  mayWrite(topic: string, qos: QoS, isRetained: boolean): boolean {
    return this.#rights === undefined || this.#rights.mayWrite(topic, qos, isRetained)
  }

  mayWriteDelayed(topic: string, qos: QoS, isRetained: boolean): boolean {
    return this.#rights?.mayWriteDelayed?.(topic, qos, isRetained) !== false
  }

  /** False only if the ACL lets a subscription with this filter read no topic. `filter` has no `$share/…` prefix. */
  mayReadSome(filter: string): boolean {
    return this.#rights === undefined || this.#rights.mayReadSome(filter)
  }

  maySubscribe(filter: string, group?: string): boolean {
    return this.#rights === undefined || this.#rights.maySubscribe(filter, group)
  }

  mayUnsubscribe(filter: string, group?: string): boolean {
    return this.#rights?.mayUnsubscribe?.(filter, group) !== false
  }
}

function areSame(a: OwnRules, b: OwnRules): boolean {
  return a === b || (typeof a === 'object' && typeof b === 'object' && a.equals(b))
}
