/** The messages that a `SimClient` receives: it records and acknowledges them, and records the broker's breaches of the protocol. */
import type { IPublishPacket } from 'mqtt-packet'
import type { ClientLink, ConnectionState } from './client-link.ts'
import type { ClientProfile, ClientWorld, ConsumerResponse } from './client-profile.ts'
import { unpadded } from './history.ts'

export class ClientDeliveries {
  readonly #world: Pick<ClientWorld, 'clock' | 'history'>
  readonly #profile: ClientProfile
  readonly #link: ClientLink
  /** Payloads of received QoS 2 messages that await PUBREL, by packet id. */
  readonly #received = new Map<number, string>()

  constructor(world: Pick<ClientWorld, 'clock' | 'history'>, profile: ClientProfile, link: ClientLink) {
    this.#world = world
    this.#profile = profile
    this.#link = link
  }

  /** Call when the broker has no session for the client. */
  clear(): void {
    this.#received.clear()
  }

  onRelease(line: ConnectionState, packetId: number): void {
    this.#received.delete(packetId)
    line.inFlight.delete(packetId)
    this.#link.send(line, { cmd: 'pubcomp', messageId: packetId })
  }

  onPublish(line: ConnectionState, packet: IPublishPacket, writtenMs: number): void {
    const { clock, history } = this.#world
    const packetId = packet.messageId ?? 0
    const isCurrent = this.#link.isCurrent(line)
    const payload = unpadded(packet.payload.toString())
    const inflight = packet.qos === 2 && isCurrent ? this.#received.get(packetId) : undefined
    const isRetransmission = inflight !== undefined
    if (isRetransmission && inflight !== payload)
      this.breach(line, 'packet-id-reused', `${packetId}: ${inflight} was not released, then ${payload}`)
    history.deliveries.push({
      clientId: this.#profile.clientId,
      connection: line.record,
      payload,
      topic: packet.topic,
      qos: packet.qos,
      packetId: packet.qos === 0 ? undefined : packetId,
      isDuplicateFlagged: packet.dup,
      isRetained: packet.retain,
      atMs: clock.now(),
      writtenMs,
      isRetransmission: isRetransmission || !isCurrent,
      ...attemptOf(packet),
    })
    if (packet.qos === 0) return
    const before = line.inFlight.get(packetId)
    if (before !== undefined) this.breach(line, 'packet-id-reused', `${packetId}: ${before}, then ${payload}`)
    line.inFlight.set(packetId, payload)
    if (line.inFlight.size > line.record.receiveMax)
      this.breach(line, 'receive-maximum', `${line.inFlight.size} in flight`)
    if (!isCurrent) return
    if (packet.qos === 2) {
      this.#received.set(packetId, payload)
      this.#link.send(line, { cmd: 'pubrec', messageId: packetId })
    } else if (this.#profile.answer === undefined) {
      line.inFlight.delete(packetId)
      this.#link.send(line, { cmd: 'puback', messageId: packetId })
    } else {
      this.#answer(line, packetId, payload, this.#profile.answer(payload))
    }
  }

  /** Sends PUBACKs in the order in which the messages arrived [MQTT-4.6.0-2]. */
  #answer(
    line: ConnectionState,
    packetId: number,
    payload: string,
    answer: ConsumerResponse | undefined,
  ): void {
    const { clock, history } = this.#world
    line.answeredMs = Math.max(line.answeredMs, clock.now() + (answer?.delayMs ?? Infinity))
    if (answer === undefined || line.answeredMs === Infinity) return
    clock.schedule(line.answeredMs - clock.now(), () => {
      if (!this.#link.isCurrent(line)) return
      // MQTT 3.1.1 has no PUBACK reason codes.
      const reasonCode = this.#profile.version === 5 ? answer.reasonCode : 0
      line.inFlight.delete(packetId)
      history.answers.push({ connection: line.record, payload, reasonCode, atMs: clock.now() })
      this.#link.send(line, { cmd: 'puback', messageId: packetId, reasonCode })
    })
  }

  breach(
    line: ConnectionState,
    rule: 'receive-maximum' | 'packet-id-reused' | 'malformed',
    detail: string,
  ): void {
    this.#world.history.breaches.push({
      connection: line.record,
      atMs: this.#world.clock.now(),
      rule,
      detail,
    })
  }
}

function attemptOf({ properties }: IPublishPacket): { attempt?: number } {
  const attempt = properties?.userProperties?.['attempt']
  return attempt === undefined ? {} : { attempt: Number(attempt) }
}
