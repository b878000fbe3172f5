import { createServer, type AddressInfo } from 'node:net'
import { systemErrorCode } from '../../core/errors.ts'

/** Briefly binds `port`, or a free port for 0, and returns its number. Rejects with the system error. */
export function reservePort(host: string, port: number, reusePort = false): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer()
    server.once('error', reject)
    server.listen({ host, port, reusePort }, () => {
      const { port: found } = server.address() as AddressInfo
      server.close(() => resolve(found))
    })
  })
}

/** False if the system lacks SO_REUSEPORT load balancing, as macOS and Windows do. Otherwise true, even if `host` cannot be bound. */
export function canSharePorts(host: string): Promise<boolean> {
  return reservePort(host, 0, true).then(
    () => true,
    (error: unknown) => systemErrorCode(error) !== 'ENOTSUP',
  )
}
