/** Keeps other accounts out of a directory. The umask is left alone, because it belongs to the program that embeds a node. */
import { chmod, readdir, stat } from 'node:fs/promises'
import { join } from 'node:path'

const STICKY = 0o1000
const GROUP_AND_OTHERS = 0o077

/**
 * Takes all permissions of the group and of other accounts from a directory and its subdirectories. The subdirectories protect the data
 * where the directory must stay as it is: if another account owns it, as with a Kubernetes volume, or if `isOwn` is false for an entry.
 */
export async function makePrivate(
  path: string,
  isOwn: (name: string) => boolean = () => true,
): Promise<void> {
  const names = await readdir(path).catch(() => [])
  if (names.every(isOwn)) await restrict(path)
  for (const name of names.filter(isOwn)) await restrict(join(path, name))
}

async function restrict(path: string): Promise<void> {
  try {
    const stats = await stat(path)
    const isShared = stats.uid !== process.geteuid?.() || (stats.mode & STICKY) !== 0
    if (stats.isDirectory() && !isShared && (stats.mode & GROUP_AND_OTHERS) !== 0)
      await chmod(path, stats.mode & 0o7777 & ~GROUP_AND_OTHERS)
  } catch {
    // Some file systems have no modes; their mount options decide.
  }
}

/** Names the account of this process for an error message. In a container, it often has only a number. */
export function describeAccount(): string {
  return process.geteuid === undefined ? 'this user' : `uid ${process.geteuid()}`
}
