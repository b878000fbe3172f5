/**
 * Keeps clients from taking the last files that the process may open: its store would fail for want of one, and the node stop.
 *
 * The system gives each file the lowest number that is free, so that of a new socket says how many are open, whoever in the process has them.
 */
import { readFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import type { ListenerComponents } from './listener.ts'
import { remoteOf } from './remote-address.ts'
import { handleOf } from './socket-handle.ts'

/** For the store, copies, links and the admin port: an eighth, and no more than this. */
const RESERVED_MAX = 4096

export const MORE_FILES = 'allow more with ulimit -n, or LimitNOFILE of systemd'

/** Infinity where the system does not say. */
export function openFilesMax(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity)
  } catch {
    return Infinity
  }
}

/** Has connections served while there are files to spare, and closes the others. */
export function whileFilesLast(
  { ended }: Pick<ListenerComponents, 'ended'>,
  serve: (socket: Socket) => void,
): (socket: Socket) => void {
  const most = openFilesMax()
  const forClients = most - Math.min(most / 8, RESERVED_MAX)
  const detail = `the process may have ${most} files open, and needs the last ones itself; ${MORE_FILES}`
  return socket => {
    if ((handleOf(socket)?.fd ?? 0) < forClients) return serve(socket)
    ended.note('unavailable', { remote: remoteOf(socket), detail })
    socket.destroy()
  }
}
