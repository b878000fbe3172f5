import type { IPublishPacket, Packet } from 'mqtt-packet'
import {
  type ClientProfile,
  type ClientWorld,
  fullFilter,
  type DesiredSubscription,
} from './client-profile.ts'
import type { ConnectionRecord, SubscribeAttempt, SubscriptionRecord } from './history.ts'

const RETRY_MS = 300
const NOT_AUTHORIZED = 0x87

/** The connection operations that `ClientSubscriptions` needs. */
export interface SubscriptionLink {
  /** Returns the current accepted connection, if any. */
  connection(): ConnectionRecord | undefined
  nextPacketId(): number
  send(packet: Exclude<Packet, IPublishPacket>): void
}

/** A SUBSCRIBE or UNSUBSCRIBE awaiting its acknowledgement. */
interface Request {
  readonly wanted: DesiredSubscription
  readonly sentMs: number
  /** The history record of a SUBSCRIBE; undefined for an UNSUBSCRIBE. */
  readonly attempt: SubscribeAttempt | undefined
}

/** Reconciles a client's desired subscriptions with the ones it knows to be active. */
export class ClientSubscriptions {
  readonly #world: Pick<ClientWorld, 'clock' | 'history'>
  readonly #profile: ClientProfile
  readonly #link: SubscriptionLink
  readonly #desired = new Map<string, DesiredSubscription>()
  readonly #active = new Map<string, SubscriptionRecord>()
  readonly #requests = new Map<number, Request>()

  constructor(world: Pick<ClientWorld, 'clock' | 'history'>, profile: ClientProfile, link: SubscriptionLink) {
    this.#world = world
    this.#profile = profile
    this.#link = link
  }

  /** True if every desired subscription is active and no SUBSCRIBE or UNSUBSCRIBE is outstanding. */
  get isComplete(): boolean {
    return this.#requests.size === 0 && [...this.#desired.keys()].every(key => this.#active.has(key))
  }

  isPending(packetId: number): boolean {
    return this.#requests.has(packetId)
  }

  add(wanted: DesiredSubscription): void {
    this.#desired.set(fullFilter(wanted), wanted)
    this.#subscribeMissing()
  }

  remove(wanted: DesiredSubscription): void {
    const key = fullFilter(wanted)
    if (!this.#desired.delete(key)) return
    if (this.#link.connection() === undefined) return
    const record = this.#active.get(key)
    if (record !== undefined) record.unsubscribeSentMs ??= this.#world.clock.now()
    const messageId = this.#link.nextPacketId()
    this.#requests.set(messageId, { wanted, sentMs: this.#world.clock.now(), attempt: undefined })
    this.#link.send({ cmd: 'unsubscribe', messageId, unsubscriptions: [key] })
  }

  /** Called when the client has connected, also for the first time. `isPresent` is the Session Present flag. */
  resume(isPresent: boolean): void {
    if (!isPresent || this.#mayHaveNewSession()) {
      for (const record of this.#active.values()) record.endedMs ??= this.#world.clock.now()
      this.#active.clear()
    }
    this.#requests.clear()
    const { autoSubscription } = this.#profile
    if (autoSubscription !== undefined && !this.#active.has(fullFilter(autoSubscription))) {
      this.#desired.set(fullFilter(autoSubscription), autoSubscription)
      this.#granted(autoSubscription)
    }
    // End subscriptions that are no longer desired: their UNSUBSCRIBE may have been lost, or never sent if the client was offline.
    for (const [key, { filter, group, qos, barrier }] of this.#active) {
      if (this.#desired.has(key)) continue
      const wanted = { filter, qos, barrier, ...(group !== undefined && { group }) }
      this.#desired.set(key, wanted)
      this.remove(wanted)
    }
    this.#subscribeMissing()
  }

  onAcknowledged(packet: Packet & { readonly cmd: 'suback' | 'unsuback' }): void {
    const { clock } = this.#world
    const packetId = packet.messageId ?? 0
    const request = this.#requests.get(packetId)
    if (request === undefined) return
    this.#requests.delete(packetId)
    const key = fullFilter(request.wanted)
    if (request.attempt === undefined) {
      const record = this.#active.get(key)
      if (record !== undefined) {
        // The send time can still be unset if the UNSUBSCRIBE was sent before the SUBACK created this record.
        record.unsubscribeSentMs ??= request.sentMs
        record.unsubackMs = clock.now()
      }
      this.#active.delete(key)
      this.#subscribeMissing()
    } else if (packet.cmd === 'suback' && Number(packet.granted[0]) >= 0x80) {
      request.attempt.refusedMs = clock.now()
      clock.schedule(RETRY_MS, () => this.#subscribeMissing())
    } else {
      this.#granted(request.wanted)
    }
  }

  /** True if the user may have been deleted with its session, and a later CONNECT, whose CONNACK was missed, may have created another. */
  #mayHaveNewSession(): boolean {
    const { clientId, username } = this.#profile
    if (username === undefined) return false
    const earlier = this.#world.history.connections
      .filter(one => one.clientId === clientId && one !== this.#link.connection())
      .map(one => (wasAcceptedAfterClose(one) ? undefined : one.reasonCode))
    const attempts = earlier.slice(earlier.lastIndexOf(0) + 1)
    const refusedAt = attempts.indexOf(NOT_AUTHORIZED)
    return refusedAt >= 0 && attempts.includes(undefined, refusedAt)
  }

  #granted(wanted: DesiredSubscription): void {
    const { clock, history } = this.#world
    const { clientId, expirySeconds } = this.#profile
    const connection = this.#link.connection()
    if (connection === undefined) return
    const record: SubscriptionRecord = {
      clientId,
      filter: wanted.filter,
      group: wanted.group,
      qos: wanted.qos,
      barrier: wanted.barrier,
      isDurable: expirySeconds > 0,
      connection,
      subackMs: clock.now(),
      unsubscribeSentMs: undefined,
      unsubackMs: undefined,
      endedMs: undefined,
    }
    const key = fullFilter(wanted)
    this.#active.set(key, record)
    history.subscriptions.push(record)
    if (this.#desired.has(key)) return
    this.#desired.set(key, wanted)
    this.remove(wanted)
  }

  #subscribeMissing(): void {
    if (this.#link.connection() === undefined) return
    const asked = new Set(Array.from(this.#requests.values(), ({ wanted }) => fullFilter(wanted)))
    const { clientId, version } = this.#profile
    for (const [key, wanted] of this.#desired) {
      if (this.#active.has(key) || asked.has(key)) continue
      const { filter, qos, barrier } = wanted
      const messageId = this.#link.nextPacketId()
      const attempt = { clientId, filter, atMs: this.#world.clock.now(), refusedMs: undefined }
      this.#world.history.attempts.push(attempt)
      this.#requests.set(messageId, { wanted, sentMs: attempt.atMs, attempt })
      this.#link.send({
        cmd: 'subscribe',
        messageId,
        subscriptions: [{ topic: key, qos, nl: false, rap: false, rh: 0 }],
        ...(version === 5 && { properties: { userProperties: { 'suback-barrier': barrier } } }),
      })
    }
  }
}

/** The history records a CONNACK that arrives on a dropped connection, but the client ignores it and its Session Present flag. */
function wasAcceptedAfterClose({
  reasonCode,
  connackMs = 0,
  closedMs = Infinity,
}: ConnectionRecord): boolean {
  return reasonCode === 0 && connackMs > closedMs
}
