/**
 * Snapshots of the other workers' stores, which the first worker fetches over Unix sockets in the node's private runtime directory.
 *
 * On each connection the worker takes a snapshot, which pauses its writes, and sends a frame with its member id. When the first worker
 * answers with one byte, the other worker resumes writing and sends the snapshot as a section of the backup file.
 */
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { BACKUP_PAUSE_MS_MAX } from '../../core/backup-pause.ts'
import { backupFailed, errorMessage } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { SocketDirectory } from '../mesh/socket-directory.ts'
import type { StoreSnapshot } from '../storage/level-store.ts'
import { encodeFrame, encodeSection, FrameReader } from './backup-file.ts'

/** Timeout for a worker's snapshot. Writes are paused meanwhile, which delays acknowledgements. */
const PAUSE_MS_MAX = 500
const SIGNAL = Buffer.of(1)

/** The leading dot avoids a clash with the mesh sockets, which are named after node ids. */
const socketName = (index: number): string => `.backup-${index}`

export interface WorkerSnapshot extends StoreSnapshot {
  /** The worker's member id, which owns its sessions. It has a numeric suffix if the worker rejoined before its failover had finished. */
  readonly member: NodeId
}

/** Serves this worker's snapshots. Returns the function that stops serving. */
export async function serveSnapshots(
  directory: SocketDirectory,
  index: number,
  takeSnapshot: () => Promise<WorkerSnapshot>,
): Promise<() => void> {
  const send = async (socket: Socket): Promise<void> => {
    const snapshot = await takeSnapshot()
    try {
      socket.write(encodeFrame(snapshot.member))
      await once(socket, 'data', { signal: AbortSignal.timeout(PAUSE_MS_MAX + BACKUP_PAUSE_MS_MAX) })
      snapshot.resumeWrites()
      await pipeline(encodeSection(snapshot.pages()), socket)
    } finally {
      await snapshot.close()
    }
  }
  const server = createServer(socket => {
    // Ignore errors: the first worker sees the connection close early and reports the failure.
    socket.on('error', () => undefined)
    send(socket).catch(() => socket.destroy())
  })
  await directory.remove(socketName(index))
  await once(server.listen(directory.socket(socketName(index))), 'listening')
  return () => void server.close()
}

/** Resolves once worker `index` has taken its snapshot and paused writes. Failures reject with BACKUP_FAILED. */
export async function fetchSnapshot(directory: SocketDirectory, index: number): Promise<WorkerSnapshot> {
  const socket = connect(directory.socket(socketName(index)))
  const frames = new FrameReader(socket)
  const failed = (error: unknown): never => {
    socket.destroy()
    throw backupFailed(
      `worker ${index} did not provide its snapshot (${errorMessage(error)}); check that it is ready, and has logged no overload or damage, then retry`,
    )
  }
  socket.setTimeout(PAUSE_MS_MAX, () => socket.destroy(new Error(`no response within ${PAUSE_MS_MAX} ms`)))
  const member = String(await frames.frame().catch(failed))
  socket.setTimeout(0)
  return {
    member,
    resumeWrites: () => void socket.write(SIGNAL),
    pages: () => frames.section(failed),
    close: async () => void socket.destroy(),
  }
}
