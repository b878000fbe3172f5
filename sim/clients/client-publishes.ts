/** The messages that a `SimClient` publishes: it records them, follows their acknowledgements, and resends them on a new connection. */
import type { IPublishPacket, Packet } from 'mqtt-packet'
import type { QoS } from '../../core/qos.ts'
import type { ClientLink, ConnectionState } from './client-link.ts'
import type { ClientProfile, ClientWorld } from './client-profile.ts'
import { padded, payloadOf, type PublishRecord } from './history.ts'

export interface PublishOptions {
  retain?: boolean
  isEmpty?: boolean
  isLarge?: boolean
  isImage?: boolean
  expirySeconds?: number
}

interface Outgoing {
  readonly record: PublishRecord
  isReleased: boolean
}

export class ClientPublishes {
  readonly #world: Pick<ClientWorld, 'clock' | 'history'>
  readonly #profile: ClientProfile
  readonly #link: ClientLink
  #sequence = 0
  readonly #outgoing = new Map<number, Outgoing>()

  constructor(world: Pick<ClientWorld, 'clock' | 'history'>, profile: ClientProfile, link: ClientLink) {
    this.#world = world
    this.#profile = profile
    this.#link = link
  }

  get outstanding(): number {
    return this.#outgoing.size
  }

  isPending(packetId: number): boolean {
    return this.#outgoing.has(packetId)
  }

  /** Call when the broker has no session for the client. */
  clear(): void {
    this.#outgoing.clear()
  }

  publish(line: ConnectionState, topic: string, qos: QoS, more: PublishOptions): void {
    const record: PublishRecord = {
      publisher: this.#profile.clientId,
      sequence: ++this.#sequence,
      topic,
      qos,
      retain: more.retain ?? false,
      isEmpty: more.isEmpty ?? false,
      isLarge: more.isLarge ?? false,
      isImage: more.isImage,
      expirySeconds: more.expirySeconds,
      sends: [],
      acknowledgedMs: undefined,
      acknowledgedOn: undefined,
    }
    this.#world.history.publishes.push(record)
    if (qos === 0) {
      this.#sendPublish(line, record, undefined, false)
      return
    }
    const packetId = this.#link.nextPacketId()
    this.#outgoing.set(packetId, { record, isReleased: false })
    this.#sendPublish(line, record, packetId, false)
  }

  resend(line: ConnectionState): void {
    for (const [packetId, { record, isReleased }] of this.#outgoing) {
      if (isReleased) this.#link.send(line, { cmd: 'pubrel', messageId: packetId })
      else this.#sendPublish(line, record, packetId, true)
    }
  }

  onAcknowledged(line: ConnectionState, packet: Packet & { cmd: 'puback' | 'pubrec' | 'pubcomp' }): void {
    const packetId = packet.messageId ?? 0
    const outgoing = this.#outgoing.get(packetId)
    if (outgoing === undefined) {
      if (packet.cmd === 'pubrec') this.#link.send(line, { cmd: 'pubrel', messageId: packetId })
      return
    }
    const isRefused = (packet.reasonCode ?? 0) >= 0x80
    if (packet.cmd === 'pubrec' && !isRefused) {
      outgoing.isReleased = true
      this.#link.send(line, { cmd: 'pubrel', messageId: packetId })
      return
    }
    this.#outgoing.delete(packetId)
    if (isRefused && packet.cmd !== 'pubcomp') {
      outgoing.record.isRefused = outgoing.record.sends.length === 1
      outgoing.record.refusedMs = this.#world.clock.now()
      return
    }
    outgoing.record.acknowledgedMs = this.#world.clock.now()
    outgoing.record.acknowledgedOn = line.record
  }

  #sendPublish(
    line: ConnectionState,
    record: PublishRecord,
    packetId: number | undefined,
    isResent: boolean,
  ): void {
    const { clock } = this.#world
    const sent: PublishRecord['sends'][number] = { connection: line.record, atMs: clock.now() }
    record.sends.push(sent)
    const payload = payloadOf(record.publisher, record.sequence)
    const publish: IPublishPacket = {
      cmd: 'publish',
      topic: record.topic,
      payload: Buffer.from(record.isEmpty ? '' : record.isLarge ? padded(payload, record.isImage) : payload),
      qos: record.qos,
      dup: isResent,
      retain: record.retain,
      ...(packetId !== undefined && { messageId: packetId }),
      ...(record.expirySeconds !== undefined && {
        properties: { messageExpiryInterval: record.expirySeconds },
      }),
    }
    this.#link.send(line, publish, () => (sent.readMs = clock.now()))
  }
}
