import { decodeDirectory, decodeHead } from '../../coordination/directory/stored-directory.ts'
import type { UserRecord } from '../../core/ports/directory.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import type { ClusterContext } from './session-records.ts'

/** The names of a backup's users, sorted, and the number of its roles. */
export interface RestoredDirectory {
  readonly withPassword: readonly string[]
  readonly withoutPassword: readonly string[]
  readonly disabled: readonly string[]
  readonly roleCount: number
}

/** Describes the directory in a backup's `settings`, if that is the version which the coordination store now has. */
export async function restoredDirectory(
  { store, keys }: ClusterContext,
  settings: StorePage,
): Promise<RestoredDirectory | undefined> {
  const { head, texts } = decodeDirectory(keys, settings)
  if (head === undefined || texts.size === 0) return undefined
  const stored = decodeHead((await store.get(keys.directoryHead)).entry?.value)
  if (stored?.nonce !== head.nonce) return undefined
  const users = { withPassword: [] as string[], withoutPassword: [] as string[], disabled: [] as string[] }
  let roleCount = 0
  for (const [path, text] of [...texts].sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (path.startsWith('roles/')) roleCount++
    if (!path.startsWith('users/')) continue
    const { passwordHash, disabled } = JSON.parse(text) as UserRecord
    const group = disabled === true ? 'disabled' : passwordHash ? 'withPassword' : 'withoutPassword'
    users[group].push(path.slice('users/'.length))
  }
  return { ...users, roleCount }
}
