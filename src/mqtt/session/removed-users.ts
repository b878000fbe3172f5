/** Recognizes the users that were removed from `auth.passwordFile` or `auth.scram.file`, which keep no record of a deletion. */
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'

export function isFileUser({ fileNames }: AccessPolicy, username: string | undefined): boolean {
  return username !== undefined && fileNames?.logins.values().some(users => users.has(username)) === true
}

/** For a user who was in one of the files. False if the user has moved to the directory, or this node has no such file. */
export function isRemovedFileUser(policy: AccessPolicy, username: string | undefined): boolean {
  if ((policy.fileNames?.logins.size ?? 0) === 0 || isFileUser(policy, username)) return false
  return policy.rules?.users?.mark(username, undefined) === undefined
}
