import type { Grant, PerClientAcl } from '../../../core/ports/access-policy.ts'
import type { UserRecord } from '../../../core/ports/directory.ts'
import { ClaimedName } from '../claimed-name.ts'

/**
 * Marks a grant whose user had a directory record at login. The mark is stored and migrates with the session, so any node can tell a
 * deleted user from one that never had a record.
 */
export class ListedUser implements PerClientAcl {
  /** The rules that the authenticating source granted, such as the ACL of a JWT. */
  readonly granted: Grant['rules']

  constructor(granted: Grant['rules']) {
    this.granted = granted
  }

  serialize(): string {
    const { granted = '' } = this
    return PREFIX + (typeof granted === 'string' ? granted : granted.serialize())
  }

  equals(other: PerClientAcl): boolean {
    if (!(other instanceof ListedUser)) return false
    const [own, theirs] = [this.granted, other.granted]
    return own === theirs || (typeof own === 'object' && typeof theirs === 'object' && own.equals(theirs))
  }
}

/** Marks a grant from `auth.postgres`. The session's rights follow the user's current row. */
export class DatabaseUser implements PerClientAcl {
  /** The row at login; undefined for a restored session. Comparing it makes a login with a newer row recompute the session's rights. */
  readonly row: UserRecord | undefined
  /** When a restored session first needed its row on this member, by `Clock.now`. */
  restoredAtMs: number | undefined

  constructor(row?: UserRecord) {
    this.row = row
  }

  serialize(): string {
    return DATABASE
  }

  equals(other: PerClientAcl): boolean {
    return other instanceof DatabaseUser && other.row === this.row
  }
}

const PREFIX = 'directory:'
const DATABASE = 'postgres'

/** Shared by the users whose source granted no rules. */
export const LISTED = new ListedUser(undefined)

/** Reads the result of any `PerClientAcl.serialize`. Returns undefined if the text is invalid. */
export function restoreGrant(text: string): PerClientAcl | undefined {
  if (text === DATABASE) return new DatabaseUser()
  if (!text.startsWith(PREFIX)) return ClaimedName.restore(text)
  const granted = text.slice(PREFIX.length)
  if (granted === '') return LISTED
  const rules = granted === 'any' ? granted : restoreGrant(granted)
  return rules && new ListedUser(rules)
}

/** Returns the rules that the authenticating source granted, without the directory's mark. */
export function grantedBySource(rules: Grant['rules']): Grant['rules'] {
  return rules instanceof ListedUser ? rules.granted : rules
}
