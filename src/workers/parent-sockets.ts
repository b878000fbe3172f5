import { randomBytes } from 'node:crypto'
import { Socket } from 'node:net'
import type { HandedSockets } from '../listeners/listener.ts'
import { loadDescriptorPassing } from '../system/descriptor-passing.ts'
import {
  DESCRIPTOR_CHANNEL,
  type FromNodeProcess,
  type HandedBatch,
  type HandedClient,
  type TicketSecret,
} from './node-protocol.ts'

/** Connections that would only wait for admission stay in the primary process, where one that gives up costs less. */
const BATCH_CLIENTS_MAX = 64

/** Receives the client sockets and the TLS ticket secret that the primary process sends to this worker over IPC. */
export class ParentSockets implements HandedSockets {
  readonly workerIndex: number
  readonly isDedicated: boolean
  /** Private to this worker until the primary process sends the shared secret, which precedes the first socket. */
  secret: Uint8Array = randomBytes(32)
  admission: HandedSockets['admission']
  readonly #passing = loadDescriptorPassing()
  readonly #notifyParent: (message: FromNodeProcess) => void
  readonly #handlers = new Map<string, (socket: Socket) => void>()
  readonly #secretListeners: (() => void)[] = []
  readonly #otherIssuers = new WeakMap<Socket, number>()

  constructor(workerIndex: number, isDedicated: boolean, notifyParent: (message: FromNodeProcess) => void) {
    this.workerIndex = workerIndex
    this.isDedicated = isDedicated
    this.#notifyParent = notifyParent
    process.on('message', (message: HandedBatch | HandedClient | TicketSecret, socket: unknown) => {
      if ('ticketSecret' in message) this.#setSecret(message.ticketSecret)
      else if ('clients' in message) this.#receiveBatch(message)
      else if (socket instanceof Socket) this.#receive(message, socket)
    })
  }

  onSocket(listener: string, take: (socket: Socket) => void): void {
    this.#handlers.set(listener, take)
  }

  onSecretChanged(listener: () => void): void {
    this.#secretListeners.push(listener)
  }

  renewSecret(): void {
    this.secret = randomBytes(32)
    this.#notifyParent({ type: 'tls-reloaded' })
  }

  otherIssuerOf(socket: Socket): number | undefined {
    return this.#otherIssuers.get(socket)
  }

  #setSecret(secret: Uint8Array): void {
    this.secret = secret
    for (const listener of this.#secretListeners) listener()
  }

  #receiveBatch({ clients, backlogMs }: HandedBatch): void {
    this.admission?.noteHandedOver(backlogMs)
    const descriptors = clients.length === 0 ? [] : this.#passing!.receive(DESCRIPTOR_CHANNEL)
    const wantedCount = Math.max(1, BATCH_CLIENTS_MAX - (this.admission?.waitingCount ?? 0))
    this.#notifyParent({ type: 'clients-taken', wantedCount })
    for (const [index, fd] of descriptors.entries())
      this.#receive(clients[index]!, new Socket({ fd, readable: true, writable: true }))
  }

  #receive({ listener, read, ticketIssuer = this.workerIndex }: HandedClient, socket: Socket): void {
    if (read.length > 0) socket.unshift(read)
    if (ticketIssuer !== this.workerIndex) this.#otherIssuers.set(socket, ticketIssuer)
    const take = this.#handlers.get(listener)
    if (take === undefined) socket.destroy()
    else take(socket)
  }
}
