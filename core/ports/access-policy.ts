/** Authentication and authorization: the MQTT layer calls these interfaces, and `src/auth` implements them. */
import type { ClientId } from '../ids.ts'
import type { QoS } from '../qos.ts'
import type { NamelessTag } from '../user-binding.ts'
import type { PeerCertificate } from './byte-stream.ts'
import type {
  AuthenticationFailureCode,
  AuthenticationMethod,
  ProofValidator,
} from './enhanced-authentication.ts'
import type { TenantRegistry } from './tenants.ts'
import type { TopicAuthorizer } from './topic-authorizer.ts'

/** The credentials of a CONNECT without an authentication method. */
export interface Credentials {
  readonly clientId: ClientId
  /** Undefined if absent or empty. */
  readonly username: string | undefined
  readonly password: Uint8Array | undefined
  /** The client's `address:port`. */
  readonly remote: string
  readonly certificate?: PeerCertificate | undefined
  /** True once the connection has closed, so that pending work can be skipped. */
  readonly isAbandoned: boolean
}

export type Verdict =
  /** The client is accepted. `username` is its identity from now on; undefined means anonymous. */
  | { readonly type: 'allowed'; readonly username: string | undefined; readonly grant?: Grant }
  /** The client is refused. `detail` is for the log and client events, and must not be sent to the client. */
  | { readonly type: 'refused'; readonly reasonCode: AuthenticationFailureCode; readonly detail: string }
  /** This source has no decision, so the next source is asked. */
  | { readonly type: 'unknown' }

/** What a successful authentication yields besides the user name. */
export interface Grant {
  /** When the credentials expire and the client must be disconnected, in Unix ms; undefined means never. */
  readonly expiresAtMs?: number | undefined
  /** The per-client ACL, combined with the global ACLs. `any` marks a superuser, who bypasses them all. */
  readonly rules?: PerClientAcl | 'any' | undefined
  /** Records what authenticated the client, so that a reload can revalidate it; see `ProofValidator`. */
  readonly proof?: unknown
  /** Binds the client's session if the client has no user name. Without it, such a client counts as anonymous. */
  readonly namelessTag?: NamelessTag
}

export type Access = 'read' | 'write'

export interface AccessClient {
  readonly clientId: ClientId
  /** Undefined for an anonymous client. */
  readonly username: string | undefined
  /** The identity stamp of the client's session, if it has one; see `IdentityStamps`. */
  readonly stamp?: string | undefined
}

/** Rules that stay with a client's session. Only `AccessRules` interprets them. */
export interface PerClientAcl {
  equals(other: PerClientAcl): boolean
  /** Returns the text that `AccessRules.restoreAcl` reads. It is stored, and sent to other nodes. */
  serialize(): string
}

export interface CredentialSource extends ProofValidator {
  /**
   * Calls `done` once, synchronously or later; the client's socket is not read until then. May omit the call if
   * `credentials.isAbandoned`. Never throws or blocks. `isLast` is false if another source is asked about an unknown user.
   */
  check(credentials: Credentials, done: (verdict: Verdict) => void, isLast?: boolean): void
}

/** The permissions of one client, replaced on reload and by `reauthorize`. Recent topic checks are cached. */
export interface ClientRights {
  /** True while the user's ACL is still being read. Nothing is denied meanwhile, so messages must be checked again before delivery. */
  readonly isUnverified?: boolean
  mayWrite(topic: string, qos: QoS, isRetained: boolean): boolean
  /** False if a rule denies `$delayed/N/TOPIC`. TOPIC needs `mayWrite` too. */
  mayWriteDelayed?(topic: string, qos: QoS, isRetained: boolean): boolean
  mayRead(topic: string): boolean
  /** False if a subscription to this filter, given without `$share/…`, may read no topic. For a wildcard filter, true is no guarantee. */
  mayReadSome(filter: string): boolean
  /** False if a subscription to this filter, given without `$share/…`, must be refused although its topics may be readable. */
  maySubscribe(filter: string, group?: string): boolean
  mayUnsubscribe?(filter: string, group?: string): boolean
}

/** Why an authenticated client may not be connected: its user is disabled or deleted, or may not use the client id. */
export type UserFault = 'disabled' | 'client-id'

export interface UsersChange {
  /** The users whose rights or credentials may have changed, deleted ones included. */
  readonly changed: readonly string[] | 'all'
  /** The users whose sessions must end. */
  readonly deleted: readonly string[]
}

export interface UserListener {
  /** Resolves when the change is in effect for all sessions and connections. */
  onUsersChanged(change: UsersChange): Promise<void>
  /** Yields the users that have a session here or are logging in, possibly more than once. */
  usernames(): Iterable<string>
}

/** True if a session's client has been offline since before this wall clock time, which has passed. */
export type WasOfflineAt = (wallMs: number) => boolean

/** An identity stamp records which holder of a user or tenant name a session belongs to. It is stored and migrates with the session. */
export interface IdentityStamps {
  /** Returns the client's stamp, extended by the records that it does not cover yet. Undefined if no record applies. */
  update(client: AccessClient, own: Grant['rules'], wasOfflineAt?: WasOfflineAt): string | undefined
  /**
   * `deleted`: the stamped user or tenant no longer exists. `other`: the name has another holder in this member's cache, which is older
   * than the stamp. In both cases the session has no rights and must not be resumed. `kinds` limits the check to those records.
   */
  standingOf(client: AccessClient, kinds?: readonly ('user' | 'tenant')[]): 'current' | 'deleted' | 'other'
}

/** User records that change while the node runs. A record applies to its name, whichever source authenticated the client. */
export interface UserRegistry {
  readonly stamps: IdentityStamps
  /** Returns the grant to use for a new login. Its rules note whether the user has a record, so that a deletion revokes them. */
  mark(username: string | undefined, grant: Grant | undefined): Grant | undefined
  faultOf(client: AccessClient, own: Grant['rules']): UserFault | undefined
  /** True if the user's record, or the source that authenticated the client, makes it a superuser. */
  isSuperuser(client: AccessClient, own: Grant['rules']): boolean
  /** Returns a function that removes the listener. */
  watch(listener: UserListener): () => void
}

export interface AccessRules {
  /** Present with `auth.directory`. A reload keeps the same registry. */
  readonly users?: UserRegistry
  /** Undefined unless tenants are enforced. That can begin while the node runs, so read it for each use. */
  readonly tenants?: TenantRegistry | undefined
  /** `own` is the per-client ACL. Returns undefined for an unrestricted client. */
  rightsOf(client: AccessClient, own: Grant['rules']): ClientRights | undefined
  /** Returns the grant for an anonymous client that sent a user name. The name can match denials, but gains no right. */
  claim?(name: string, grant: Grant | undefined): Grant | undefined
  /** Reads the result of `PerClientAcl.serialize`. Returns undefined if the text is invalid. */
  restoreAcl(text: string): PerClientAcl | undefined
}

/** How a listener authenticates clients that use no authentication method. */
export interface ListenerAuth {
  readonly anonymous: boolean
  /** If absent, user names and passwords are not checked. */
  readonly credentials?: CredentialSource | undefined
}

export interface FileNames {
  /** The users that each file authenticates, by the file's configuration key. */
  readonly logins: ReadonlyMap<string, ReadonlyMap<string, unknown>>
  /** The users that have rules in the ACL file, and the tenants whose topics it names. */
  readonly acl: { hasUser(name: string): boolean; readonly tenants: ReadonlySet<string> } | undefined
}

/** The keys that verify clients' tokens. Those of a JWKS URL can change without a reload. */
export interface TrustedKeys {
  /** Returns a value that changes when the keys do. Refreshes an old key set in the background. */
  revision(): string
  /** Takes a `TokenKey.fingerprint`. Resolves to true only if the key is known to have been replaced or dropped. Never rejects. */
  isWithdrawn(fingerprint: string): Promise<boolean>
}

/** The authentication sources and ACLs, replaced atomically on reload. */
export interface AccessPolicy {
  /** For comparing nodes: a hash of the user and ACL files, `auth.anonymous`, `auth.order` and `auth.refuseUnreadable`. */
  readonly digest?: string
  /** What the files under `auth` name, so that the deletion of a user or tenant can point to them. */
  readonly fileNames?: FileNames
  /** The methods available for enhanced authentication (MQTT 5 section 4.12). */
  readonly methods?: readonly AuthenticationMethod[]
  /** Used by the listeners that are not in `entries`. If absent, they do not check user names and passwords. */
  readonly credentials?: CredentialSource
  /** Authentication settings of individual listeners, by listener name. They override the global ones. */
  readonly entries?: ReadonlyMap<string, ListenerAuth>
  /** Present with `auth.jwt`. */
  readonly tokenKeys?: TrustedKeys | undefined
  /** If absent, accepted clients are unrestricted. */
  readonly rules?: AccessRules
  /** Present with `auth.http.authorize.url`. It applies to the clients that connect while it is set. */
  readonly authorizer?: TopicAuthorizer | undefined
  /**
   * Present with `auth.bindClientIds` and a source of users. Returns the `ClaimRequest.user` for a user name, which is empty if anonymous.
   */
  readonly userTag?: (username: string) => string
  /** Whether a file, the directory or PostgreSQL lists the user. `unknown`: PostgreSQL has yet to answer. */
  readonly userStatus?: (username: string) => 'listed' | 'absent' | 'unknown'
  /** True if a file or PostgreSQL has users. An absent user may then have been deleted there. */
  readonly hasUserLists?: boolean
}
