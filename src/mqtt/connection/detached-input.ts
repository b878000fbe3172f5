/**
 * The input that still waited at the `PublishGate` when a takeover or shutdown closed its connection (PROTOCOL 1.13).
 *
 * The client will not send its QoS 0 messages again, so they are published as the answers arrive, with the old connection's identity and
 * rate limit. All other packets are skipped. The client's next connection to this member publishes after them.
 */
import type { ClientId } from '../../../core/ids.ts'
import { limits } from '../../../core/limits.ts'
import { handlePublish } from '../handlers/publish.ts'
import type { PublishOrigin } from '../publish-origin.ts'
import type { PacketFramer, PacketSink, SinkAction } from '../wire/packet-framer.ts'
import { packetType } from '../wire/packet-types.ts'
import type { InputBacklog } from './input-backlog.ts'
import type { Connection } from '../handlers/connection.ts'

export class DetachedInput implements PacketSink {
  /** The session's rights belong to the next connection, which may have another user. */
  readonly rights: PublishOrigin['rights']
  /** Backdates retained messages as it does a late will, so that they replace none that the client has published elsewhere since. */
  readonly late: PublishOrigin['late']
  readonly #connection: Connection
  readonly #clientId: ClientId
  readonly #framer: PacketFramer
  readonly #backlog: InputBacklog
  readonly #framerBytes: number
  readonly #deadlineMs: number
  readonly #waiters: (() => void)[] = []

  /** Takes over the unprocessed input of a connection that is paused at its gate, unless that would exceed the memory limit. */
  static start(connection: Connection, framer: PacketFramer, backlog: InputBacklog): void {
    const { connectLimits, stats } = connection.services
    if (connectLimits.backlogTotal.bytes >= limits.readAheadBytesTotalMax) stats.detachedInputsDiscarded++
    else connection.detachedInput = new DetachedInput(connection, framer, backlog)
  }

  private constructor(connection: Connection, framer: PacketFramer, backlog: InputBacklog) {
    const { clock, connectLimits, retained, sessions } = connection.services
    const closedAt = retained.hybridClock.next()
    this.rights = connection.rights
    this.late = { earliest: closedAt, latest: closedAt, incarnation: retained.incarnation, found: undefined }
    this.#connection = connection
    this.#clientId = connection.clientId ?? ''
    this.#framer = framer
    this.#backlog = backlog
    this.#framerBytes = framer.incomplete.length
    this.#deadlineMs = clock.now() + limits.detachedInputMs
    connectLimits.backlogTotal.bytes += this.#framerBytes
    sessions.detachedInputs.set(this.#clientId, this)
  }

  whenDone(done: () => void): void {
    this.#waiters.push(done)
  }

  /** Continues with the packet that had to wait. Takes one chunk of the backlog per turn. */
  resume(): void {
    const { clock, ownership } = this.#connection.services
    if (clock.now() >= this.#deadlineMs || !ownership.mayAcknowledge()) return this.discard()
    const framer = this.#framer
    const chunk = framer.isPaused ? undefined : this.#backlog.shift()
    const fault = chunk === undefined ? framer.resume(this) : framer.feed(chunk, this)
    if (framer.isPaused) return
    if (fault !== undefined || this.#backlog.isEmpty) this.#end()
    else clock.defer(() => this.#connection.continueReading())
  }

  onPacket(bytes: Uint8Array, start: number, bodyStart: number, end: number): SinkAction {
    const connection = this.#connection
    const { publishGate, throttle } = connection
    const first = bytes[start] as number
    if (first >> 4 === packetType.disconnect) return this.#stopReading()
    if (first >> 4 !== packetType.publish) return 'continue'
    if (publishGate?.blocksPublish() === true || throttle?.actionFor(first) === 'retry') return 'retry'
    const action = handlePublish(connection, bytes, start, bodyStart, end)
    if (action === 'retry') return action
    connection.hookVerdict = undefined // a skipped message has not used its verdict
    throttle?.taken(first, end - start)
    return action === 'continue' ? action : this.#stopReading()
  }

  discard(): void {
    this.#connection.services.stats.detachedInputsDiscarded++
    this.#end()
  }

  #stopReading(): SinkAction {
    this.#backlog.clear()
    return 'closed'
  }

  #end(): void {
    const { connectLimits, sessions } = this.#connection.services
    this.#connection.detachedInput = undefined
    this.#backlog.clear()
    connectLimits.backlogTotal.bytes -= this.#framerBytes
    if (sessions.detachedInputs.get(this.#clientId) === this) sessions.detachedInputs.delete(this.#clientId)
    for (const done of this.#waiters) done()
  }
}
