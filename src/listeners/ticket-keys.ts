/**
 * TLS session ticket keys that the workers of a node share. Node's 48 bytes are a 16-byte key name, with which every ticket begins in
 * clear text, and two secret keys. The name carries the index of the issuing worker, so the primary process can route by it.
 */
import { createHmac } from 'node:crypto'
import type { Socket } from 'node:net'
import type { Server } from 'node:tls'

/** The start of a key name; the issuer's index follows in one byte. */
const NAME_PREFIX = Buffer.from('gvw1')

/** A worker's access to the secret from which all workers of its node derive their ticket keys. */
export interface WorkerTickets {
  readonly workerIndex: number
  readonly secret: Uint8Array
  onSecretChanged(listener: () => void): void
  /** Replaces `secret` with a private one, and asks the primary process to give every worker a new shared secret. */
  renewSecret(): void
  /** If the client of a handed-over socket presents another worker's ticket, returns that worker's index. */
  otherIssuerOf(socket: Socket): number | undefined
}

/** Returns the index of the worker that issued a ticket, even if its keys have been replaced since; undefined for other tickets. */
export function issuerOf(ticket: Buffer): number | undefined {
  return NAME_PREFIX.equals(ticket.subarray(0, NAME_PREFIX.length)) ? ticket[NAME_PREFIX.length] : undefined
}

/**
 * The ticket keys of one listener in one worker. A resumed session skips certificate verification, so the keys depend on the listener and
 * on its TLS files: a ticket is valid only under the CAs and CRLs that it was issued under, even while workers reload at different times.
 */
export class TicketKeys {
  readonly #server: Server
  readonly #tickets: WorkerTickets
  readonly #listener: string
  readonly #ownIndex: number
  #filesDigest: string

  /** Without `isHandedOver` the kernel chooses the worker, so all workers use the same key name. */
  constructor(
    server: Server,
    tickets: WorkerTickets,
    listener: { readonly key: string; readonly isHandedOver: boolean; readonly filesDigest: string },
  ) {
    this.#server = server
    this.#tickets = tickets
    this.#listener = listener.key
    this.#ownIndex = listener.isHandedOver ? tickets.workerIndex : 0
    this.#filesDigest = listener.filesDigest
    this.#use(this.#ownIndex)
    tickets.onSecretChanged(() => this.#use(this.#ownIndex))
    server.on('connection', (socket: Socket) => this.acceptTicketOf(tickets.otherIssuerOf(socket)))
  }

  /** Invalidates all tickets. Call after `setSecureContext`. */
  renew(filesDigest: string): void {
    this.#filesDigest = filesDigest
    this.#tickets.renewSecret()
    this.#use(this.#ownIndex)
  }

  /**
   * A server accepts one key name at a time, so it uses the issuer's while it reads the buffered ClientHello, which its own connection
   * handler has just scheduled for the next tick. A ClientHello that is read later gets a full handshake.
   */
  acceptTicketOf(issuer: number | undefined): void {
    if (issuer === undefined) return
    this.#use(issuer)
    process.nextTick(() => this.#use(this.#ownIndex))
  }

  #use(issuer: number): void {
    const keys = createHmac('sha384', this.#tickets.secret)
      .update(this.#filesDigest)
      .update(this.#listener)
      .digest()
    keys.set([...NAME_PREFIX, issuer])
    this.#server.setTicketKeys(keys)
  }
}
