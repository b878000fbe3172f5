import { hash } from 'node:crypto'

/** Returns the 64-bit hash that stands for a user in a session's ownership record. The empty name is the anonymous user. */
export function userTag(username: string): string {
  return hash('sha256', username, 'buffer').toString('base64url', 0, 8)
}
