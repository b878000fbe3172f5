/**
 * The client workload of a run: publishing, subscribing, disconnecting and reconnecting. It is derived from the seed,
 * drives only clients and never inspects brokers.
 */
import type { Random } from '../../core/ports/random.ts'
import type { QoS } from '../../core/qos.ts'
import type { History } from '../clients/history.ts'
import type { ClientProfile, ClientWorld, DesiredSubscription } from '../clients/client-profile.ts'
import { SimClient } from '../clients/sim-client.ts'
import type { World } from '../world/world.ts'

const TOPICS = 4
/** The share of the messages that are large enough for their receivers to share the payload, and the share that are firmware images. */
const LARGE_SHARE = 0.05
const IMAGE_SHARE = 0.005
/** A message expiry interval shorter than some of the clients' offline periods. */
const EXPIRY_SOON_SECONDS = 3
/** A message expiry interval longer than the subscribers' usual offline periods. */
const EXPIRY_LATE_SECONDS = 600
const LEAVE_AFTER_MIN_MS = 5000
const LEAVE_AFTER_JITTER_MS = 20_000
/** Session expiry interval shorter than some offline periods, so that those sessions expire. */
const BRIEF_EXPIRY_SECONDS = 3
/** One in this many seeds has a shared subscription group whose members' sessions keep ending. */
const BRIEF_ONE_IN = 3
/** A session expiry interval longer than any run. */
const LONG_SECONDS = 40 * 86_400
const DEVICES = 36
const DEVICE_AWAKE_MS_MAX = 5000
const DEVICE_ASLEEP_MS_MAX = 20_000

/** The value of `sessions.autoSubscribe` in runs with devices. */
export const deviceAutoSubscribe = [{ filter: 'inbox/%c', qos: 1 }] as const

interface Publisher {
  readonly client: SimClient
  readonly qos: QoS
  readonly intervalMs: number
  topic(): string
  readonly isRetainer: boolean
  /** Message expiry intervals, one of which is chosen at random for each message. */
  readonly expirySeconds?: readonly number[]
}

interface BriefMember {
  readonly client: SimClient
  readonly leave: (client: SimClient) => void
}

export class Workload {
  readonly clients: SimClient[] = []
  readonly #world: World
  readonly #history: History
  readonly #random: Random
  readonly #sizeRandom: Random
  readonly #isRoaming: boolean
  readonly #publishers: Publisher[] = []
  /** Clients that repeatedly disconnect and reconnect at random times, independently of faults. */
  readonly #reconnecting: SimClient[] = []
  readonly #readers: SimClient[] = []
  readonly #devices: SimClient[] = []
  /** Shared-subscription members whose sessions end repeatedly. */
  readonly #brief: BriefMember[] = []
  /** Decides whether the `#brief` group exists and when its members leave and return, without using up draws of `#random`. */
  readonly #briefRandom: Random
  /** A client that drops its connection at a random time and never returns. */
  #permanentlyLeaving: SimClient | undefined
  #isOver = false

  /** If `isRoaming`, clients connect to any node, so sessions migrate. Otherwise each client except `racer` uses only its home node. */
  constructor(world: World, history: History, isRoaming: boolean) {
    this.#world = world
    this.#isRoaming = isRoaming
    this.#history = history
    this.#random = world.random('workload')
    this.#sizeRandom = world.random('payload sizes')
    this.#briefRandom = world.random('brief members')
    this.#makePublishers()
    this.#makeSubscribers()
    this.#makeGroup()
    this.#makeWills()
    this.#makeRacers()
    this.#makeBrief()
    this.#makeEndingWills()
  }

  get publishers(): readonly SimClient[] {
    return this.#publishers.map(({ client }) => client)
  }

  /**
   * Adds devices with filters of their own, and a publisher of rare commands to them, so that many sessions are cold after a start
   * (PROTOCOL 7.2). Some also have a common filter or use Clean Start. Call before `start`.
   */
  addDevices(): void {
    for (let i = 0; i < DEVICES; i++) {
      const device = this.addClient(`device-${i}`, {
        cleanStart: i % 9 === 0,
        autoSubscription: { filter: `inbox/device-${i}`, qos: 1, barrier: 'settled' },
      })
      device.subscribe({ filter: `d/${i}/command`, qos: 1, barrier: 'all' })
      device.subscribe({ filter: `d/${i}/update/#`, qos: 2, barrier: 'all' })
      if (i % 4 === 0) device.subscribe({ filter: 'd/all', qos: 1, barrier: 'all' })
      this.#devices.push(device)
    }
    const topic = (): string => {
      const lot = this.#random.fraction()
      if (lot < 0.02) return 'd/all'
      return `d/${this.#random.uint32() % DEVICES}/${lot < 0.5 ? 'command' : 'update/firmware'}`
    }
    const client = this.addClient('commander', {})
    this.#publishers.push({ client, qos: 2, intervalMs: 400, topic, isRetainer: false })
    const inbox = (): string => `inbox/device-${this.#random.uint32() % DEVICES}`
    this.#publishers.push({ client, qos: 1, intervalMs: 800, topic: inbox, isRetainer: false })
  }

  start(): void {
    const { clock } = this.#world
    for (const client of this.clients) clock.schedule(this.#random.fraction() * 3000, () => client.connect())
    for (const publisher of this.#publishers) this.#publishNext(publisher)
    for (const client of this.#reconnecting) this.#scheduleDisconnect(client)
    for (const client of this.#readers) this.#stallNext(client)
    for (const brief of this.#brief) this.#leaveNext(brief)
    for (const device of this.#devices) this.#sleepNext(device)
    clock.schedule(LEAVE_AFTER_MIN_MS + this.#random.fraction() * LEAVE_AFTER_JITTER_MS, () =>
      this.#permanentlyLeaving?.dropConnection(false),
    )
  }

  /** Ends the publishing and the random disconnects, and reconnects the clients that must be connected at the end. */
  windDown(): void {
    this.#isOver = true
    for (const client of this.clients) {
      if (client.profile.clientId === 'racer' || client === this.#permanentlyLeaving)
        client.disableReconnect()
      else client.connect()
    }
  }

  /** The clients that must be connected at the end. */
  get lasting(): readonly SimClient[] {
    return this.clients.filter(
      client => client !== this.#permanentlyLeaving && client.profile.clientId !== 'racer',
    )
  }

  #publishNext(publisher: Publisher): void {
    const delayMs = publisher.intervalMs * (0.2 + this.#random.fraction() * 1.6)
    this.#world.clock.schedule(delayMs, () => {
      if (this.#isOver) return
      const lot = this.#random.fraction()
      const topic = publisher.topic()
      if (publisher.isRetainer) {
        // Large and small retained messages replace each other.
        publisher.client.publish(topic, publisher.qos, {
          retain: true,
          isEmpty: lot < 0.3,
          isLarge: lot > 0.55,
        })
      } else {
        const { expirySeconds: [soon, late] = [] } = publisher
        const expirySeconds = lot < 0.5 ? soon : late
        const more = expirySeconds === undefined ? {} : { expirySeconds }
        const size = this.#sizeRandom.fraction()
        publisher.client.publish(topic, publisher.qos, {
          ...more,
          isLarge: size < LARGE_SHARE,
          isImage: size < IMAGE_SHARE,
        })
      }
      this.#publishNext(publisher)
    })
  }

  #scheduleDisconnect(client: SimClient): void {
    this.#world.clock.schedule(1000 + this.#random.fraction() * 15_000, () => {
      if (this.#isOver) return
      const lot = this.#random.fraction()
      if (lot < 0.5) client.dropConnection(true)
      else {
        client.disconnect()
        const awayMs = this.#random.fraction() * 5000
        this.#world.clock.schedule(awayMs, () => client.connect())
      }
      this.#scheduleDisconnect(client)
    })
  }

  /** Disconnects the device after a while, and connects it again after a longer one. */
  #sleepNext(device: SimClient): void {
    const { clock } = this.#world
    clock.schedule(3000 + this.#random.fraction() * DEVICE_AWAKE_MS_MAX, () => {
      if (this.#isOver) return
      device.disconnect()
      clock.schedule(this.#random.fraction() * DEVICE_ASLEEP_MS_MAX, () => {
        device.connect()
        this.#sleepNext(device)
      })
    })
  }

  #stallNext(client: SimClient): void {
    this.#world.clock.schedule(2000 + this.#random.fraction() * 10_000, () => {
      if (this.#isOver) {
        client.setStalled(false)
        return
      }
      client.setStalled(true)
      this.#world.clock.schedule(this.#random.fraction() * 6000, () => client.setStalled(false))
      this.#stallNext(client)
    })
  }

  #makePublishers(): void {
    const topic = (): string => `t/${this.#random.uint32() % TOPICS}`
    const make = (clientId: string, qos: QoS, profile: Partial<ClientProfile>, isRestless = true): void => {
      const client = this.addClient(clientId, profile)
      this.#publishers.push({ client, qos, intervalMs: 250, topic, isRetainer: false })
      if (isRestless) this.#reconnecting.push(client)
    }
    make('pub-q1', 1, {})
    make('pub-q2', 2, {})
    make('pub-q2-still', 2, {}, false)
    make('pub-q1-v4', 1, { version: 4 })
    make('pub-q1-clean', 1, { cleanStart: true, expirySeconds: 0 })
    make('pub-q0', 0, { cleanStart: true, expirySeconds: 0 })
    const fading = this.addClient('pub-fading', {})
    this.#publishers.push({
      client: fading,
      qos: 1,
      intervalMs: 400,
      topic,
      isRetainer: false,
      expirySeconds: [EXPIRY_SOON_SECONDS, EXPIRY_LATE_SECONDS],
    })
    const retained = (): string => `r/${this.#random.uint32() % 5}`
    for (const clientId of ['retain-a', 'retain-b']) {
      const client = this.addClient(clientId, {})
      this.#reconnecting.push(client)
      this.#publishers.push({ client, qos: 1, intervalMs: 1500, topic: retained, isRetainer: true })
    }
  }

  #makeSubscribers(): void {
    const make = (
      clientId: string,
      wanted: DesiredSubscription,
      profile: Partial<ClientProfile> = {},
    ): SimClient => {
      const client = this.addClient(clientId, profile)
      client.subscribe(wanted)
      this.#reconnecting.push(client)
      return client
    }
    make('sub-all-q2', { filter: 't/+', qos: 2, barrier: 'all' })
    make('sub-hash-q1', { filter: 't/#', qos: 1, barrier: 'all' })
    make('sub-v4', { filter: 't/1', qos: 1, barrier: 'local' }, { version: 4 })
    make('sub-local', { filter: 't/2', qos: 2, barrier: 'local' })
    make('sub-clean', { filter: 't/+', qos: 1, barrier: 'local' }, { cleanStart: true, expirySeconds: 0 })
    this.#readers.push(make('sub-slow', { filter: 't/0', qos: 1, barrier: 'all' }))
    const fickle = make('sub-fickle', { filter: 't/3', qos: 1, barrier: 'all' })
    this.#scheduleSubscriptionToggle(fickle, { filter: 't/3', qos: 1, barrier: 'all' }, true)
    const still = this.addClient('sub-still', {})
    still.subscribe({ filter: 't/+', qos: 2, barrier: 'all' })
  }

  #scheduleSubscriptionToggle(client: SimClient, wanted: DesiredSubscription, isSubscribed: boolean): void {
    this.#world.clock.schedule(1000 + this.#random.fraction() * 8000, () => {
      if (this.#isOver) return
      if (isSubscribed) client.unsubscribe(wanted)
      else client.subscribe(wanted)
      this.#scheduleSubscriptionToggle(client, wanted, !isSubscribed)
    })
  }

  #makeGroup(): void {
    for (let i = 0; i < 3; i++) {
      const client = this.addClient(`share-${i}`, {})
      client.subscribe({ filter: 't/+', group: 'g', qos: 1, barrier: 'all' })
      if (i > 0) this.#reconnecting.push(client)
    }
  }

  #makeWills(): void {
    const watcher = this.addClient('will-watch', {})
    watcher.subscribe({ filter: 'w/+', qos: 2, barrier: 'all' })
    for (const [clientId, willDelaySeconds] of [
      ['will-now', 0],
      ['will-late', 3],
    ] as const) {
      this.#reconnecting.push(this.addClient(clientId, { willDelaySeconds }))
    }
    this.#permanentlyLeaving = this.addClient('will-last', { willDelaySeconds: 1 })
  }

  /** Creates clients whose sessions end before their will delay does: by Clean Start, and by expiry interval 0. */
  #makeEndingWills(): void {
    this.#reconnecting.push(
      this.addClient('will-clean', { willDelaySeconds: 20, cleanStart: true }),
      this.addClient('will-brief', { willDelaySeconds: 20, expirySeconds: 0 }),
    )
  }

  /** Creates three clients with the same client id, which repeatedly take over each other's session. */
  #makeRacers(): void {
    for (let i = 0; i < 3; i++) {
      const client = this.addClient('racer', {})
      this.#reconnecting.push(client)
    }
  }

  /**
   * For one in `BRIEF_ONE_IN` seeds, creates a shared subscription with one permanent member and three whose sessions
   * end with unacknowledged messages: by expiry, by DISCONNECT and by Clean Start.
   */
  #makeBrief(): void {
    if (this.#briefRandom.uint32() % BRIEF_ONE_IN !== 0) return
    const make = (clientId: string, profile: Partial<ClientProfile> = {}): SimClient => {
      const client = this.addClient(clientId, profile)
      client.subscribe({ filter: 't/+', group: 'brief', qos: 1, barrier: 'all' })
      return client
    }
    make('heir')
    this.#brief.push(
      {
        client: make('brief-expires', { expirySeconds: BRIEF_EXPIRY_SECONDS }),
        leave: client => client.dropConnection(false),
      },
      { client: make('brief-ends'), leave: client => client.disconnect(true) },
      { client: make('brief-clean', { cleanStart: true }), leave: client => client.dropConnection(false) },
    )
  }

  /** Stalls the client so that messages are in flight to it, then disconnects it and reconnects it later. */
  #leaveNext({ client, leave }: BriefMember): void {
    const { clock } = this.#world
    clock.schedule(2000 + this.#briefRandom.fraction() * 6000, () => {
      if (this.#isOver) return
      client.setStalled(true)
      clock.schedule(this.#briefRandom.fraction() * 1000, () => {
        if (this.#isOver) {
          client.setStalled(false)
          return
        }
        leave(client)
        clock.schedule(this.#briefRandom.fraction() * 2 * BRIEF_EXPIRY_SECONDS * 1000, () => client.connect())
        this.#leaveNext({ client, leave })
      })
    })
  }

  /** Adds a client, by default with a persistent session. `start` and `windDown` connect it. */
  addClient(clientId: string, profile: Partial<ClientProfile>): SimClient {
    const world: ClientWorld = {
      clock: this.#world.clock,
      trace: this.#world.trace,
      history: this.#history,
      nodeIds: this.#world.workersFor(clientId),
      dial: (nodeId, listener) => this.#world.node(nodeId).dial(listener),
    }
    const number = this.clients.length
    const random = this.#world.random(`client ${number} ${clientId}`)
    const home = world.nodeIds[random.uint32() % world.nodeIds.length]
    const client = new SimClient(
      world,
      {
        clientId,
        version: 5,
        cleanStart: false,
        expirySeconds: LONG_SECONDS,
        willDelaySeconds: undefined,
        // The clients that share the id `racer` always connect to any node.
        home: this.#isRoaming || clientId === 'racer' ? undefined : home,
        ...profile,
      },
      random,
    )
    this.clients.push(client)
    return client
  }
}
