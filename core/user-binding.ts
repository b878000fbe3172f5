/**
 * The binding of a client id to a user (`auth.bindClientIds`, PROTOCOL 5.12).
 *
 * A user tag is a hash of the user name, a `NamelessTag`, or empty for an anonymous client. A session's binding is the tag of its user,
 * `RELEASED`, or undefined if the session is unbound.
 */

/** The binding after an operator's release: the next user to connect gets the session. */
export const RELEASED = '*'

/** Ends the tag of a user from a file or PostgreSQL. If such a user is no longer there, it has been deleted. */
export const LISTED_MARK = '!'

/** The tag that all tokens without a user name share, since nothing tells them apart. */
export const ANY_TOKEN = '#token'

/** The tag of credentials without a user name that are valid only for the session's client id. */
export const PINNED = '#pinned'

export type NamelessTag = typeof ANY_TOKEN | typeof PINNED

export function isNamelessTag(tag: unknown): tag is NamelessTag {
  return tag === ANY_TOKEN || tag === PINNED
}

/** The check that a claim asks of a session's owner. */
export interface UserCheck {
  /** The tag of the connecting user. */
  readonly user: string
  /** The binding in the session's ownership record. */
  readonly boundTo: string | undefined
}

/** `replace`: the session's user was deleted, so the connecting user gets the client id with a new session. */
export type UserVerdict = 'allow' | 'replace' | 'refuse'

export function withoutMark(tag: string): string {
  return tag.endsWith(LISTED_MARK) ? tag.slice(0, -LISTED_MARK.length) : tag
}

export function isBoundToAnotherUser({ user, boundTo }: UserCheck): boolean {
  if (boundTo === ANY_TOKEN && user === PINNED) return false // the issuer has begun to pin client ids
  return boundTo !== undefined && boundTo !== RELEASED && withoutMark(boundTo) !== withoutMark(user)
}

/** Reads the fields of a request from another member. Returns undefined if the request asks for no check. */
export function userCheckOf(user: unknown, boundTo: unknown): UserCheck | undefined {
  if (typeof user !== 'string') return undefined
  return { user, boundTo: typeof boundTo === 'string' ? boundTo : undefined }
}
