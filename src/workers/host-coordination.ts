import { dirname, join } from 'node:path'
import { hostStore } from '../../coordination/embedded/store-host.ts'
import { openSharedCoordination, type SharedCoordination } from '../node/wiring/shared-coordination.ts'
import { createRuntimeDirectory, type RuntimeDirectory } from './runtime-directory.ts'

/** An embedded coordination store served to child processes. */
export interface HostedCoordination {
  readonly socket: string
  /** Stops serving and closes the store. */
  close(): Promise<void>
}

/** Opens the embedded coordination store in `dir` and serves it on a Unix socket in a new private directory. */
export async function hostCoordination(dir: string): Promise<HostedCoordination> {
  const shared = await openSharedCoordination(dir)
  const runtime = await createRuntimeDirectory(dirname(dir))
  const hosted = await serveCoordination(shared, runtime)
  return { socket: hosted.socket, close: () => hosted.close().finally(() => runtime.remove()) }
}

/** Serves an open store. The socket grants full access; only the directory's mode protects it. */
export async function serveCoordination(
  shared: SharedCoordination,
  runtime: RuntimeDirectory,
): Promise<HostedCoordination> {
  // Workers name their sockets by node id, which cannot start with a dot.
  const socket = join(runtime.shortPath, '.coordination')
  const host = await hostStore(shared.coordinationStore, socket)
  return {
    socket,
    close: async () => {
      await host.close()
      await shared.close()
    },
  }
}
