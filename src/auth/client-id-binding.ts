import type { AccessPolicy, FileNames } from '../../core/ports/access-policy.ts'
import type { DirectoryReader } from '../../core/ports/directory.ts'
import { LISTED_MARK } from '../../core/user-binding.ts'
import type { RowCache } from './postgres/row-cache.ts'
import { userTag } from './user-tag.ts'

/** The sources whose users can be looked up by name. */
interface UserLists {
  readonly logins: FileNames['logins']
  readonly directory: DirectoryReader | undefined
  readonly rows: RowCache | undefined
}

/** Returns the part of the access policy that binds client ids to users. */
export function clientIdBinding({
  logins,
  directory,
  rows,
}: UserLists): Required<Pick<AccessPolicy, 'userTag' | 'userStatus' | 'hasUserLists'>> {
  const files = [...logins.values()]
  // The directory's users get no mark. Their deletion ends their sessions, whereas the loss of the directory must not.
  const isMarked = (name: string): boolean =>
    files.some(users => users.has(name)) || rows?.get(name)?.user !== undefined
  return {
    hasUserLists: files.length > 0 || rows !== undefined,
    userTag: name => (isMarked(name) ? userTag(name) + LISTED_MARK : userTag(name)),
    userStatus(name) {
      if (isMarked(name) || directory?.get('users', name) !== undefined) return 'listed'
      if (rows === undefined || rows.get(name) !== undefined) return 'absent'
      void rows.reader.readEventually(name) // for the client's next attempt
      return 'unknown'
    },
  }
}
