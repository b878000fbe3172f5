import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { withPort } from './host-port.ts'
import type { NodeConfig } from './schema.ts'
import { workerId, workerName } from '../../core/ids.ts'

/** Subdirectory of the node's data directory for the workers' data. The first worker uses the node's directory itself. */
export const WORKERS_DIR = 'workers'

/** Returns the indices of the workers after the first that have a data directory. */
export async function workerIndices(dataDir: string): Promise<number[]> {
  const names = await readdir(join(dataDir, WORKERS_DIR)).catch(() => [])
  return names.filter(name => /^w[1-9]\d{0,3}$/.test(name)).map(name => Number(name.slice(1)))
}

/** Derives a worker's configuration, with its own id, data directory and mesh address. */
export function workerConfig(config: NodeConfig, index: number, socketDir: string): NodeConfig {
  const { node, mesh, coordination } = config
  const { id, dataDir } = node
  const offsetPort = (port: number): number => (port === 0 ? 0 : port + index)
  return {
    ...config,
    node: {
      ...node,
      id: workerId(id, index),
      dataDir: index === 0 ? dataDir : join(dataDir, WORKERS_DIR, workerName(index)),
      workers: 1,
    },
    mesh:
      coordination.store === 'embedded'
        ? { ...mesh, host: socketDir, port: 0, announce: [] } // no other machines: use a Unix socket, not a port
        : {
            ...mesh,
            port: offsetPort(mesh.port),
            announce: mesh.announce.map(address => withPort(address, offsetPort)),
          },
  }
}
