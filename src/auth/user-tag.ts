import { hash } from 'node:crypto'

/** Returns the 64-bit hash that stands for a user in a session's ownership record. The anonymous user has an empty name and tag. */
export function userTag(username: string): string {
  return username === '' ? '' : hash('sha256', username, 'buffer').toString('base64url', 0, 8)
}
