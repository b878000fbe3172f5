/**
 * Reserves file descriptors so that clients cannot exhaust them, which would make the local store fail and stop the
 * node.
 *
 * The system assigns the lowest free descriptor, so a new socket gets one of the reserved, highest descriptors only if all
 * lower ones are in use.
 */
import { readFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import type { ListenerComponents } from './listener.ts'
import { remoteOf } from './remote-address.ts'
import { handleOf, socketInternals } from '../system/socket-internals.ts'

/** An eighth of the descriptors, up to this many, is reserved for uses other than MQTT clients, such as the local store and the mesh. */
const RESERVED_MAX = 4096

/** Without socket internals: the assumed number of descriptors that the process uses without clients. */
const OWN_FILES = 64

/** Without socket internals: the open client connections of this process. */
let connectionCount = 0

export const RAISE_FILE_LIMIT_HINT = 'raise the limit with ulimit -n or LimitNOFILE in the systemd unit'

/** Returns the soft limit on open files, or Infinity if there is none or the system lacks /proc. */
export function openFilesMax(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity)
  } catch {
    return Infinity
  }
}

/** Clients may use the descriptors below this number. */
export function clientDescriptorsMax(filesMax = openFilesMax()): number {
  return filesMax - Math.min(filesMax / 8, RESERVED_MAX)
}

/** Returns a handler that calls `serve`, or closes the connection if only reserved descriptors are left. */
export function withDescriptorReserve(
  { ended }: Pick<ListenerComponents, 'ended'>,
  serve: (socket: Socket) => void,
): (socket: Socket) => void {
  const filesMax = openFilesMax()
  const forClients = clientDescriptorsMax(filesMax)
  const detail = `the process may have ${filesMax} files open, and reserves the remaining ones for itself; ${RAISE_FILE_LIMIT_HINT}`
  return socket => {
    if (descriptorsInUse(socket) < forClients) return serve(socket)
    ended.note('unavailable', { remote: remoteOf(socket), detail })
    socket.destroy()
  }
}

/** Estimates the number of open descriptors. Call it once for each accepted socket. */
function descriptorsInUse(accepted: Socket): number {
  if (socketInternals.areAvailable) return handleOf(accepted)?.fd ?? 0
  accepted.once('close', () => connectionCount--)
  return OWN_FILES + connectionCount++
}
