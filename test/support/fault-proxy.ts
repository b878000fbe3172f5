import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { loadWithFfi } from '../../src/system/ffi.ts'
import { handleOf } from '../../src/system/socket-internals.ts'

/** `hang` forwards nothing more on the connection. `lose-response` forwards the request, and resets the connection when the server responds. */
export type Fault = 'reset' | 'hang' | 'lose-response'

const MARKER_LENGTH_MAX = 64

/** A loopback TCP proxy that disturbs the connections on which a client sends a marker, whatever the protocol. */
export class FaultProxy {
  targetPort = 0
  acceptedCount = 0
  /** By marker. `lose-response` applies once. */
  readonly faults = new Map<string, Fault>()
  /** Limits on each direction of a connection. The sender's kernel holds what the proxy has not read. */
  readonly bytesPerSecond = { up: Infinity, down: Infinity }
  readonly #server = createServer(client => this.#relay(client))
  readonly #clients = new Set<Socket>()
  #isDown = false

  static async start(targetPort = 0): Promise<FaultProxy> {
    const proxy = new FaultProxy()
    proxy.targetPort = targetPort
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening')
    return proxy
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  /** While down, the proxy closes every connection. */
  setDown(isDown: boolean): void {
    this.#isDown = isDown
    if (isDown) for (const client of this.#clients) client.destroy()
  }

  async close(): Promise<void> {
    this.setDown(true)
    await new Promise(resolve => this.#server.close(resolve))
  }

  #relay(client: Socket): void {
    this.acceptedCount++
    if (this.#isDown) return void client.destroy()
    const server = connect({ host: '127.0.0.1', port: this.targetPort, noDelay: true })
    this.#clients.add(client.setNoDelay(true))
    client.on('error', () => undefined).on('close', () => (this.#clients.delete(client), server.destroy()))
    server.on('error', () => undefined).on('close', () => client.end())
    let fault: Fault | undefined
    let tail = ''
    client.on('data', (chunk: Buffer) => {
      const text = tail + chunk.toString('latin1')
      tail = text.slice(-MARKER_LENGTH_MAX)
      for (const [marker, kind] of this.faults) {
        if (fault !== undefined || !text.includes(marker)) continue
        fault = kind
        if (kind === 'lose-response') this.faults.delete(marker)
      }
      if (fault === 'reset') client.resetAndDestroy()
      else if (fault !== 'hang') server.write(chunk)
      throttle(client, chunk, this.bytesPerSecond.up)
    })
    server.on('data', (chunk: Buffer) => {
      if (fault === 'lose-response') client.resetAndDestroy()
      else client.write(chunk)
      throttle(server, chunk, this.bytesPerSecond.down)
    })
  }
}

/** Linux would grow the buffer, and so acknowledge bytes long before the proxy passes them on. */
function fixReceiveBuffer(socket: Socket): void {
  const [SOL_SOCKET, SO_RCVBUF] = [1, 8]
  loadWithFfi(({ dlopen }) =>
    dlopen(null, { setsockopt: { arguments: ['i32', 'i32', 'i32', 'pointer', 'u32'], return: 'i32' } }),
  )?.functions.setsockopt(handleOf(socket)?.fd ?? -1, SOL_SOCKET, SO_RCVBUF, Int32Array.of(65_536), 4)
}

function throttle(source: Socket, { length }: Buffer, bytesPerSecond: number): void {
  if (bytesPerSecond === Infinity) return
  fixReceiveBuffer(source)
  source.pause()
  setTimeout(() => source.resume(), (1000 * length) / bytesPerSecond)
}
