import { once } from 'node:events'
import { connect as connectTcp, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { WebSocket, type ClientOptions } from 'ws'
import type { ByteStreamPeer } from '../../contract/byte-stream-contract.ts'

/** Connects to a listener's URL, whatever its protocol, and sends `proxyHeader` first. */
export async function connectPeer(url: string, proxyHeader?: Buffer): Promise<ByteStreamPeer> {
  const { protocol, hostname, port } = new URL(url)
  const raw = connectTcp({ port: Number(port), host: hostname, noDelay: true })
  await once(raw, 'connect')
  if (proxyHeader !== undefined) await new Promise(resolve => raw.write(proxyHeader, resolve))
  let socket = raw
  if (protocol === 'mqtts:' || protocol === 'wss:') {
    socket = connectTls({ socket: raw, rejectUnauthorized: false })
    await once(socket, 'secureConnect')
  }
  if (protocol.startsWith('mqtt')) return new SocketPeer(socket, raw)
  const webSocket = webSocketOver(socket, url, { perMessageDeflate: false })
  const peer = new WebSocketPeer(webSocket, socket, raw)
  await once(webSocket, 'open')
  return peer
}

/** Opens a WebSocket on a socket that is already connected. */
export function webSocketOver(socket: Socket, url: string | URL, options: ClientOptions): WebSocket {
  // Node's HTTP client refuses a socket with unread input, even if that is only a ServerHello or a session ticket.
  Object.assign((socket as Socket & { _handle: object })._handle, { hasPendingRead: () => false })
  return new WebSocket(url, 'mqtt', { ...options, createConnection: () => socket })
}

class SocketPeer implements ByteStreamPeer {
  onChange = (): void => {}
  isClosed = false
  readonly #socket: Socket
  readonly #raw: Socket
  #received: Buffer[] = []

  constructor(socket: Socket, raw: Socket) {
    this.#socket = socket
    this.#raw = raw
    socket.on('data', (chunk: Buffer) => {
      this.#received.push(chunk)
      this.onChange()
    })
    socket.on('close', () => {
      this.isClosed = true
      this.onChange()
    })
    socket.on('error', () => {})
  }

  get pendingBytes(): number {
    return this.#socket.writableLength
  }

  write(bytes: Uint8Array): void {
    this.#socket.write(bytes)
  }

  received(): Buffer {
    this.#received = [Buffer.concat(this.#received)]
    return this.#received[0] as Buffer
  }

  pause(): void {
    this.#socket.pause()
  }

  resume(): void {
    this.#socket.resume()
  }

  end(): void {
    this.#socket.end()
  }

  reset(): void {
    this.#raw.resetAndDestroy()
  }
}

/** A WebSocket client that sends every other message in fragments. */
class WebSocketPeer implements ByteStreamPeer {
  onChange = (): void => {}
  isClosed = false
  readonly #webSocket: WebSocket
  readonly #socket: Socket
  readonly #raw: Socket
  #received: Buffer[] = []
  #writeCount = 0

  constructor(webSocket: WebSocket, socket: Socket, raw: Socket) {
    this.#webSocket = webSocket
    this.#socket = socket
    this.#raw = raw
    webSocket.on('message', chunk => {
      this.#received.push(chunk as Buffer)
      this.onChange()
    })
    webSocket.on('close', () => {
      this.isClosed = true
      this.onChange()
    })
    webSocket.on('error', () => {})
  }

  get pendingBytes(): number {
    return this.#socket.writableLength
  }

  write(bytes: Uint8Array): void {
    const half = bytes.length >> 1
    // Split the bytes, because the server refuses a message above its size limit.
    for (let at = 0; at < bytes.length; at += 1_000_000) {
      const message = bytes.subarray(at, at + 1_000_000)
      if (this.#writeCount++ % 2 === 0) {
        this.#webSocket.send(message)
      } else {
        this.#webSocket.send(message.subarray(0, half), { fin: false })
        this.#webSocket.send(message.subarray(half))
      }
    }
    if (bytes.length === 0) this.#webSocket.send(bytes)
  }

  received(): Buffer {
    this.#received = [Buffer.concat(this.#received)]
    return this.#received[0] as Buffer
  }

  pause(): void {
    this.#webSocket.pause()
  }

  resume(): void {
    this.#webSocket.resume()
  }

  end(): void {
    this.#webSocket.close()
  }

  reset(): void {
    this.#raw.resetAndDestroy()
  }
}
