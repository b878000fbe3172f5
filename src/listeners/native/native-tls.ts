import { Socket } from 'node:net'
import type { Server } from 'node:tls'
import { errorMessage } from '../../../core/errors.ts'
import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import { handleOf, socketInternals } from '../../system/socket-internals.ts'
import type { ClientAuthorities } from '../client-authorities.ts'
import type { ConnectionLimit } from '../connection-limit.ts'
import type { ListenerComponents } from '../listener.ts'
import { clientDescriptorsMax } from '../open-files.ts'
import type { CertificateScreen } from '../peer-certificate.ts'
import { ReadBuffers } from '../read-buffers.ts'
import { remoteOf, setRemote } from '../remote-address.ts'
import { watchHandshake } from '../slow-handshakes.ts'
import type { TicketKeys } from '../ticket-keys.ts'
import { noteHandshakeFailure } from '../tls-failure.ts'
import type { LoadedTls } from '../tls-files.ts'
import { loadAddon, type Addon, type Context, type HandshakeResult } from './addon.ts'
import { clientChain } from './client-chain.ts'
import { createContext } from './context.ts'
import { Dispatcher } from './dispatcher.ts'
import { NativeStream, type StreamOwner } from './native-stream.ts'

const NO_INPUT = Buffer.alloc(0)

/** The parts of a listener that both engines share. */
interface ListenerParts {
  readonly server: Server
  readonly components: ListenerComponents
  readonly limit: ConnectionLimit
  readonly screen: CertificateScreen
  readonly ticketKeys: TicketKeys | undefined
  readonly alpnProtocol: string | undefined
  readonly accept: (stream: ByteStream) => void
}

/** Moves the connections of a Node TLS server to the native engine, and returns those that the engine cannot serve. */
export class NativeTls implements StreamOwner {
  readonly dispatcher: Dispatcher
  readonly buffers = new ReadBuffers()
  localPort: number | undefined
  streamCount = 0
  /** Why the engine cannot use the current TLS files; undefined if it can. */
  fallbackReason: string | undefined
  readonly #addon: Addon
  readonly #parts: ListenerParts
  readonly #serveWithNode: (socket: Socket) => void
  readonly #descriptorsMax = clientDescriptorsMax()
  #context: Context | undefined

  /** Takes over the server's `connection` event. Returns the reason if the engine is unavailable. */
  static attach(parts: ListenerParts): NativeTls | string {
    if (!socketInternals.areAvailable) return 'this Node.js version has unknown socket internals'
    const addon = loadAddon()
    if (typeof addon === 'string') return addon
    try {
      return new NativeTls(addon, parts)
    } catch (error) {
      return `the addon failed to start (${errorMessage(error)})`
    }
  }

  private constructor(addon: Addon, parts: ListenerParts) {
    this.dispatcher = Dispatcher.of(addon)
    this.#addon = addon
    this.#parts = parts
    const { server, components } = parts
    const handlers = server.listeners('connection')
    this.#serveWithNode = socket => {
      for (const handler of handlers) handler.call(server, socket)
    }
    server.removeAllListeners('connection').on('connection', (socket: Socket) => this.#adopt(socket))
    components.handed?.onSecretChanged(() => this.#copyTicketKeys())
  }

  /** Applies TLS files to new connections. Call it once the server has the same files and its new ticket keys. */
  configure(tls: LoadedTls): void {
    const { screen, alpnProtocol } = this.#parts
    try {
      this.#context = createContext(this.#addon, tls, screen.isRequired, alpnProtocol)
      this.fallbackReason = undefined
    } catch (error) {
      this.#context = undefined
      this.fallbackReason = errorMessage(error)
    }
    this.#copyTicketKeys()
  }

  onStreamClosed(): void {
    this.streamCount--
    this.#parts.limit.release()
  }

  #copyTicketKeys(): void {
    this.#context?.setTicketKeys(this.#parts.server.getTicketKeys())
  }

  #adopt(socket: Socket): void {
    const { components, limit, screen } = this.#parts
    const { authorities } = screen
    const { engine } = this.dispatcher
    const handle = handleOf(socket)
    if (this.#context === undefined || handle === undefined) return this.#serveWithNode(socket)
    const remote = remoteOf(socket)
    const input = socket.readableLength > 0 ? (socket.read(socket.readableLength) as Buffer) : NO_INPUT
    const fd = engine.adopt(this.#context, handle.fd, this.#descriptorsMax, input)
    if (fd === null) {
      // The socket keeps the last unreserved descriptor, so `withDescriptorReserve` refuses the next one.
      socket.unshift(input)
      return this.#serveWithNode(socket)
    }
    this.localPort ??= socket.localPort
    const ticketIssuer = components.handed?.otherIssuerOf(socket)
    limit.detach(socket)
    socket.destroy()
    let abortReason: string | undefined
    const unwatch = watchHandshake(components.clock, reason => {
      abortReason = reason
      engine.abortHandshake(fd)
    })
    this.dispatcher.awaitHandshake(fd, result => {
      unwatch()
      const { unsupportedInput, error } = result
      // A task of its own, because the server accepts only one other worker's tickets per tick.
      if (unsupportedInput !== undefined)
        setImmediate(() => this.#returnToNode(fd, unsupportedInput, remote, ticketIssuer))
      else if (error !== undefined) this.#fail(abortReason ?? error, remote)
      else this.#establish(result, remote, authorities)
    })
  }

  #returnToNode(fd: number, input: Buffer, remote: string, ticketIssuer: number | undefined): void {
    const socket = new Socket({ fd })
    socket.unshift(input)
    setRemote(socket, remote)
    this.#parts.limit.attach(socket)
    this.#serveWithNode(socket)
    this.#parts.ticketKeys?.acceptTicketOf(ticketIssuer)
  }

  #fail(error: string, remote: string): void {
    noteHandshakeFailure(this.#parts.components.ended, error, remote)
    this.#parts.limit.release()
  }

  #establish(result: HandshakeResult, remote: string, verifiedBy: ClientAuthorities | undefined): void {
    const { screen, accept } = this.#parts
    const presented = screen.inspect(clientChain(result), verifiedBy)
    const stream = new NativeStream(this, result.fd, remote, presented)
    this.streamCount++
    this.dispatcher.add(result.fd, stream)
    if (screen.admits(presented, remote)) accept(stream)
    else stream.destroy()
    stream.onReady()
  }
}
