import { once } from 'node:events'
import { connect, createServer, type AddressInfo } from 'node:net'
import { systemErrorCode } from '../../core/errors.ts'

/** Briefly binds `port`, or a free port for 0, and returns its number. Rejects with the system error. */
export async function reservePort(host: string, port: number, reusePort = false): Promise<number> {
  const server = createServer()
  await once(server.listen({ host, port, reusePort }), 'listening')
  const { port: found } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return found
}

/**
 * Chooses a free port for the workers to share, and keeps the system from assigning it to another socket until `close`. A listening
 * socket would take a share of the clients, so an idle connection to the port holds it instead. Rejects with the system error.
 */
export async function holdFreePort(host: string): Promise<{ readonly port: number; close(): void }> {
  const server = createServer(socket => socket.unref().on('error', () => undefined))
  try {
    await once(server.listen({ host, port: 0 }), 'listening')
    const { address, port } = server.address() as AddressInfo
    const holder = connect(port, address).on('error', () => undefined)
    await Promise.all([once(server, 'connection'), once(holder, 'connect')])
    return { port, close: () => holder.destroy() }
  } finally {
    server.close()
  }
}

/** False if the system lacks SO_REUSEPORT load balancing, as macOS and Windows do. Otherwise true, even if `host` cannot be bound. */
export function canSharePorts(host: string): Promise<boolean> {
  return reservePort(host, 0, true).then(
    () => true,
    (error: unknown) => systemErrorCode(error) !== 'ENOTSUP',
  )
}
