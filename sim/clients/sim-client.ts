/**
 * An MQTT client that exchanges real bytes with simulated nodes. Like a client library, it keeps session state,
 * reconnects and resends unacknowledged messages. It records what it sent and received. This class manages the connection, and passes
 * packets to `ClientPublishes`, `ClientDeliveries` and `ClientSubscriptions`.
 *
 * The checkers judge that record. The client uses mqtt-packet, so a bug in the broker's codec cannot cancel itself out.
 */
import { generate, parser, type Packet } from 'mqtt-packet'
import type { NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Random } from '../../core/ports/random.ts'
import type { QoS } from '../../core/qos.ts'
import { ClientDeliveries } from './client-deliveries.ts'
import type { ClientLink, ConnectionState } from './client-link.ts'
import type { ClientProfile, ClientWorld, DesiredSubscription } from './client-profile.ts'
import { ClientPublishes, type PublishOptions } from './client-publishes.ts'
import { ClientSubscriptions } from './client-subscriptions.ts'
import { connectPacket, RECEIVE_MAX, willOf } from './connect-packet.ts'
import type { AcknowledgementRecord, ConnectionRecord } from './history.ts'
import { describePacket } from './packet-description.ts'

const CONNACK_TIMEOUT_MS = 12_000
const PING_MS = 4000
const IDLE_TIMEOUT_MS = 9000
const RETRY_MS = 300

export class SimClient {
  readonly profile: ClientProfile
  readonly #world: ClientWorld
  readonly #random: Random
  #current: ConnectionState | undefined
  #isConnected = false
  #shouldReconnect = false
  #isReconnectDisabled = false
  #retry: Timer | undefined
  #pings: Timer | undefined
  #lastPacketId = 0
  readonly #publishes: ClientPublishes
  readonly #deliveries: ClientDeliveries
  readonly #subscriptions: ClientSubscriptions

  constructor(world: ClientWorld, profile: ClientProfile, random: Random) {
    this.#world = world
    this.profile = profile
    this.#random = random
    const link: ClientLink = {
      isCurrent: line => this.#current === line,
      nextPacketId: () => this.#nextPacketId(),
      send: (line, packet, onRead) => this.#send(line, packet, onRead),
    }
    this.#publishes = new ClientPublishes(world, profile, link)
    this.#deliveries = new ClientDeliveries(world, profile, link)
    this.#subscriptions = new ClientSubscriptions(world, profile, {
      connection: () => (this.#isConnected ? this.#current?.record : undefined),
      nextPacketId: () => this.#nextPacketId(),
      send: packet => {
        if (this.#current !== undefined) this.#send(this.#current, packet)
      },
    })
  }

  get isConnected(): boolean {
    return this.#isConnected
  }

  get outstanding(): number {
    return this.#publishes.outstanding
  }

  /** True if every desired subscription is active and no SUBSCRIBE or UNSUBSCRIBE is outstanding. */
  get isSubscribed(): boolean {
    return this.#subscriptions.isComplete
  }

  /**
   * Connects and keeps reconnecting until told otherwise. Does nothing after `disableReconnect`. `nodeId` selects the node
   * for this attempt only.
   */
  connect(nodeId?: NodeId): void {
    if (this.#isReconnectDisabled) return
    this.#shouldReconnect = true
    if (this.#current === undefined) this.#dial(nodeId)
  }

  /**
   * Sends DISCONNECT on the current connection, if any, and stays offline until `connect`. With `endsSession`, the DISCONNECT
   * also ends the session (MQTT 5 only).
   */
  disconnect(endsSession = false): void {
    this.#shouldReconnect = false
    this.#retry?.cancel()
    const line = this.#current
    if (line === undefined) return
    line.record.disconnectSentMs = this.#world.clock.now()
    line.record.endsSession = endsSession
    const { record } = line
    this.#send(
      line,
      { cmd: 'disconnect', ...(endsSession && { reasonCode: 0, properties: { sessionExpiryInterval: 0 } }) },
      () => (record.disconnectReadMs = this.#world.clock.now()),
    )
    this.#drop(line)
    line.socket.end()
  }

  /** Resets the connection without DISCONNECT. If `isReturning`, reconnects shortly afterwards. */
  dropConnection(isReturning: boolean): void {
    this.#shouldReconnect = isReturning
    this.#retry?.cancel()
    const line = this.#current
    if (line !== undefined) {
      line.record.abandonedMs = this.#world.clock.now()
      this.#drop(line)
      line.socket.reset()
    }
    if (isReturning) this.#retrySoon()
  }

  /** Stops reconnecting, and makes later calls of `connect` do nothing. */
  disableReconnect(): void {
    this.#shouldReconnect = false
    this.#isReconnectDisabled = true
  }

  setStalled(isStalled: boolean): void {
    this.#current?.socket.setStalled(isStalled)
  }

  subscribe(wanted: DesiredSubscription): void {
    this.#subscriptions.add(wanted)
  }

  unsubscribe(wanted: DesiredSubscription): void {
    this.#subscriptions.remove(wanted)
  }

  /** Returns false if the client is offline or has too many messages in flight. `isEmpty` with `retain` deletes the retained message. */
  publish(topic: string, qos: QoS, more: PublishOptions = {}): boolean {
    const line = this.#current
    if (line === undefined || !this.#isConnected || this.outstanding >= RECEIVE_MAX) return false
    this.#publishes.publish(line, topic, qos, more)
    return true
  }

  #dial(nodeId?: NodeId): void {
    const { clock, history, nodeIds, trace } = this.#world
    const { clientId, cleanStart, expirySeconds, version } = this.profile
    const chosen = nodeId ?? this.profile.home ?? nodeIds[this.#random.uint32() % nodeIds.length] ?? ''
    const number = history.connections.length + 1
    const will = willOf(this.profile, number)
    const record: ConnectionRecord = {
      number,
      clientId,
      nodeId: chosen,
      connectSentMs: clock.now(),
      cleanStart,
      expirySeconds,
      receiveMax: version === 5 ? RECEIVE_MAX : 65_535,
      will,
      connackWrittenMs: undefined,
      connackMs: undefined,
      lastWrittenMs: undefined,
      reasonCode: undefined,
      sessionPresent: false,
      disconnectSentMs: undefined,
      disconnectReadMs: undefined,
      endsSession: false,
      disconnectReason: undefined,
      abandonedMs: undefined,
      isLeftOpen: false,
      closedMs: undefined,
    }
    const decoder = parser({ protocolVersion: version })
    let writtenMs = 0
    const socket = this.#world.dial(chosen, {
      onData: (chunk, at) => {
        writtenMs = at
        decoder.parse(Buffer.from(chunk))
      },
      onClose: () => this.#closed(line),
    })
    if (socket === undefined) {
      this.#retrySoon()
      return
    }
    history.connections.push(record)
    const line: ConnectionState = {
      record,
      socket,
      lastReceivedMs: clock.now(),
      inFlight: new Map(),
      answeredMs: 0,
    }
    decoder.on('packet', packet => this.#handle(line, packet, writtenMs))
    decoder.on('error', error => this.#deliveries.breach(line, 'malformed', String(error)))
    this.#current = line
    trace.detail(clientId, `CONNECT to ${chosen} (connection ${number})`)
    this.#send(line, connectPacket(this.profile, will), () => (record.connectReadMs = clock.now()))
    clock.schedule(CONNACK_TIMEOUT_MS, () => {
      if (this.#current === line && !this.#isConnected) this.#abandon(line)
    })
  }

  #handle(line: ConnectionState, packet: Packet, writtenMs: number): void {
    const { clock, trace } = this.#world
    const { record } = line
    line.lastReceivedMs = clock.now()
    record.lastWrittenMs = writtenMs
    trace.detail(this.profile.clientId, `← ${describePacket(packet)} (connection ${record.number})`)
    switch (packet.cmd) {
      case 'connack': {
        record.connackWrittenMs = writtenMs
        record.connackMs = clock.now()
        record.reasonCode = packet.reasonCode ?? packet.returnCode ?? 0
        record.sessionPresent = packet.sessionPresent
        if (this.#current !== line) return
        if (record.reasonCode === 0) this.#connected(line)
        else this.#abandon(line)
        return
      }
      case 'puback':
      case 'pubrec':
      case 'pubcomp':
        this.#recordAcknowledgement(record, packet, writtenMs)
        if (this.#current === line) this.#publishes.onAcknowledged(line, packet)
        return
      case 'publish':
        this.#deliveries.onPublish(line, packet, writtenMs)
        return
      case 'pubrel':
        this.#recordAcknowledgement(record, packet, writtenMs)
        if (this.#current === line) this.#deliveries.onRelease(line, packet.messageId ?? 0)
        return
      case 'suback':
      case 'unsuback':
        this.#recordAcknowledgement(record, packet, writtenMs)
        if (this.#current === line) this.#subscriptions.onAcknowledged(packet)
        return
      case 'disconnect':
        record.disconnectReason = packet.reasonCode ?? 0
        return
      default:
    }
  }

  #recordAcknowledgement(
    connection: ConnectionRecord,
    { cmd: kind, messageId }: Packet & { cmd: AcknowledgementRecord['kind'] },
    writtenMs: number,
  ): void {
    this.#world.history.acknowledgements.push({ connection, kind, packetId: messageId ?? 0, writtenMs })
  }

  #connected(line: ConnectionState): void {
    const { clock } = this.#world
    this.#isConnected = true
    if (!line.record.sessionPresent) {
      this.#publishes.clear()
      this.#deliveries.clear()
    }
    this.#pings = clock.repeat(PING_MS, () => {
      if (clock.now() - line.lastReceivedMs > IDLE_TIMEOUT_MS) this.#abandon(line)
      else this.#send(line, { cmd: 'pingreq' })
    })
    this.#publishes.resend(line)
    this.#subscriptions.resume(line.record.sessionPresent)
    const { statusTopic } = this.profile
    if (statusTopic !== undefined) this.publish(statusTopic, 1, { retain: true })
  }

  #send(line: ConnectionState, packet: Packet, onRead?: () => void): void {
    this.#world.trace.detail(
      this.profile.clientId,
      `→ ${describePacket(packet)} (connection ${line.record.number})`,
    )
    line.socket.send(generate(packet, { protocolVersion: this.profile.version }), onRead)
  }

  /** Abandons the connection. Half of the time the socket stays open, so a paused broker can still write to it on resuming. */
  #abandon(line: ConnectionState): void {
    line.record.abandonedMs ??= this.#world.clock.now()
    if (this.#random.fraction() < 0.5) line.socket.reset()
    else line.record.isLeftOpen = true
    this.#drop(line)
    if (this.#shouldReconnect) this.#retrySoon()
  }

  #closed(line: ConnectionState): void {
    line.record.closedMs ??= this.#world.clock.now()
    if (this.#current !== line) return
    this.#drop(line)
    if (this.#shouldReconnect) this.#retrySoon()
  }

  #drop(line: ConnectionState): void {
    if (this.#current !== line) return
    line.record.closedMs ??= this.#world.clock.now()
    this.#current = undefined
    this.#isConnected = false
    this.#pings?.cancel()
  }

  #retrySoon(): void {
    this.#retry?.cancel()
    this.#retry = this.#world.clock.schedule(RETRY_MS * (0.5 + this.#random.fraction() * 2), () => {
      if (this.#shouldReconnect && this.#current === undefined) this.#dial()
    })
  }

  #nextPacketId(): number {
    do this.#lastPacketId = (this.#lastPacketId % 65_535) + 1
    while (this.#publishes.isPending(this.#lastPacketId) || this.#subscriptions.isPending(this.#lastPacketId))
    return this.#lastPacketId
  }
}
