import type { Grant, PerClientAcl } from '../../../core/ports/access-policy.ts'
import { ClientAcl } from '../client-acl.ts'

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

  /** Reads the result of `serialize`. Returns undefined for any other text. */
  static restore(text: string): ListedUser | undefined {
    if (!text.startsWith(PREFIX)) return undefined
    const granted = text.slice(PREFIX.length)
    if (granted === '') return LISTED
    const rules = granted === 'any' ? granted : ClientAcl.restore(granted)
    return rules && new ListedUser(rules)
  }

  serialize(): string {
    const { granted = '' } = this
    return PREFIX + (typeof granted === 'string' ? granted : granted.serialize())
  }

  equals(other: PerClientAcl): boolean {
    return other.serialize() === this.serialize()
  }
}

const PREFIX = 'directory:'

/** Shared by the users whose source granted no rules. */
export const LISTED = new ListedUser(undefined)
