import { DiskShare } from '../../../core/disk-share.ts'
import type { IConnectPacket } from 'mqtt-packet'
import type { Admission } from '../../../core/ports/admission.ts'
import type { LogFields } from '../../../core/ports/logger.ts'
import type { ClientId, FencingToken } from '../../../core/ids.ts'
import type { Acceptance, AppliedLevel, Forwarder, RouteBarrier } from '../../../core/ports/routing.ts'
import type { ClaimAnswer, ClaimRequest, SessionOwnership } from '../../../core/ports/session-ownership.ts'
import type { ClientEvent } from '../../../core/ports/operator/client-events.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import { Timeline } from '../../../core/timeline.ts'
import { unlimitedCapacity } from '../../../sim/ports/unlimited-capacity.ts'
import { MqttBroker } from '../../../src/mqtt/mqtt-broker.ts'
import type { MqttOptions } from '../../../src/mqtt/mqtt-options.ts'
import type { QueuePort } from '../../../src/mqtt/queue-port.ts'
import type { ProtocolVersion } from '../../../src/mqtt/wire/packet-types.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { StoreRetainedJournal } from '../../../src/storage/store-retained-journal.ts'
import { StoreSeenJournal } from '../../../src/storage/store-seen-journal.ts'
import { StoreSessionJournal } from '../../../src/storage/store-session-journal.ts'
import { TrieLocalIndex } from '../../../routing/index/local-index.ts'
import { LocalRouter } from '../../../routing/local-router.ts'
import { MeshRouter } from '../../../routing/mesh-router.ts'
import { SharedGroups } from '../../../routing/index/shared-groups.ts'
import { SharedTickets } from '../../../routing/index/shared-tickets.ts'
import { HashedRemoteIndex } from '../../../routing/index/remote-index.ts'
import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { payloadsHere } from '../../support/payloads-here.ts'
import { silentLogger } from '../../support/silent-logger.ts'
import { MemoryClient } from './memory-stream.ts'

/** A test-controlled `SessionOwnership`. By default it grants every claim, and a client id keeps its token until released. */
export class SteeredOwnership implements SessionOwnership {
  mayAct = true
  /** When set, claims wait until the test answers them. */
  isHolding = false
  answer: ((clientId: ClientId) => ClaimAnswer) | undefined
  readonly released: ClientId[] = []
  readonly claimed: ClientId[] = []
  readonly #held: (() => void)[] = []
  readonly #owned = new Map<ClientId, FencingToken>()
  readonly #users = new Map<ClientId, string | undefined>()
  #revision = 0

  claim({ clientId, user }: ClaimRequest): Promise<ClaimAnswer> {
    this.#users.set(clientId, user)
    this.claimed.push(clientId)
    const owned = this.#owned.get(clientId)
    const token: FencingToken = owned ?? { epoch: 1, revision: ++this.#revision }
    this.#owned.set(clientId, token)
    const answer =
      this.answer?.(clientId) ??
      ({ status: 'claimed', token, resumableToken: owned, isTransferred: false } as const)
    if (!this.isHolding) return Promise.resolve(answer)
    return new Promise(resolve => this.#held.push(() => resolve(answer)))
  }

  claimAtOnce(): undefined {
    return undefined
  }

  isWillLeftOut(): boolean {
    return false
  }

  boundUser(clientId: ClientId): string | undefined {
    return this.#owned.has(clientId) ? this.#users.get(clientId) : undefined
  }

  bind(clientId: ClientId, _token: FencingToken, user: string): Promise<boolean> {
    this.#users.set(clientId, user)
    return Promise.resolve(true)
  }

  /** Records a claim that an earlier incarnation made. */
  own(clientId: ClientId, token: FencingToken): void {
    this.#owned.set(clientId, token)
  }

  answerHeld(): void {
    for (const answer of this.#held.splice(0)) answer()
  }

  release(clientId: ClientId): void {
    this.#owned.delete(clientId)
    this.released.push(clientId)
  }

  setWill(): Promise<boolean> {
    return Promise.resolve(true)
  }

  setExpiry(): void {}

  offer(): Promise<boolean> {
    return Promise.resolve(false)
  }

  mayAcknowledge(): boolean {
    return this.mayAct
  }
}

/** A `RouteBarrier` that succeeds asynchronously. While `isHeld` is set, the test must settle each entry of `asked`. */
export class SteeredBarrier implements RouteBarrier {
  isHeld = false
  readonly asked: { readonly level: string; readonly timeoutMs: number; settle(isApplied: boolean): void }[] =
    []
  readonly #clock: VirtualClock

  constructor(clock: VirtualClock) {
    this.#clock = clock
  }

  whenApplied(level: AppliedLevel, timeoutMs: number, done: (isApplied: boolean) => void): void {
    if (this.isHeld) this.asked.push({ level, timeoutMs, settle: done })
    else this.#clock.defer(() => done(true))
  }

  migrating<T>(step: () => T): T {
    return step()
  }

  isAppliedUpTo(): boolean {
    return !this.isHeld
  }
}

export class SteeredForwarder implements Forwarder {
  /** Nodes whose forward queues are full. */
  readonly full = new Set<string>()
  readonly members: readonly string[] = []
  readonly forwarded: { nodeId: string; topic: string; acceptance: Acceptance | undefined }[] = []

  forward(nodeId: string, publication: { topic: string }, acceptance: Acceptance | undefined): void {
    acceptance?.expect()
    this.forwarded.push({ nodeId, topic: publication.topic, acceptance })
    if (this.full.has(nodeId)) acceptance?.onFull?.()
  }

  isOutboxRefusing(): boolean {
    return false
  }

  isSpooling(): boolean {
    return false
  }

  isLinked(): boolean {
    return true
  }

  forwardToGroup(
    nodeId: string,
    publication: { topic: string },
    _target: unknown,
    acceptance: Acceptance | undefined,
  ): void {
    this.forward(nodeId, publication, acceptance)
  }

  readonly order = {
    publisherLeft(): void {},
    isInTransit: () => false,
    whenOrdered: (_clientId: string, _to: string, done: () => void) => done(),
  }

  whenFlushed(): void {}

  pendingForwardsOf(): undefined {
    return undefined
  }

  takeOver(): void {}
}

export const defaultOptions: MqttOptions = {
  keepAliveMax: 0,
  packetBytesMax: 1024 * 1024,
  topicLevelsMax: 128,
  receiveMax: 16,
  connectionsMax: 1000,
  expiryIntervalMax: 3600,
  queueMessagesMax: 100,
  queueBytesMax: 1024 * 1024,
  inflightMax: 8,
  subscriptionsMax: 10_000,
  wildcardLevelsMax: 20_000,
  topicAliasMax: 4,
  anonymous: true,
  retainAvailable: true,
  wildcardAvailable: true,
  sharedAvailable: true,
  responseTopicPrefix: 'reply/',
  // Unlike the product's default, this lets tests tell the causes apart by their reason codes.
  onUnavailable: 'refuse',
  queueDrop: 'newest',
  queueWindow: 512,
  retainedMessagesMax: 1000,
  retainedTombstoneTtlMs: 86_400_000,
  subackBarrier: 'local',
  barrierTimeoutMs: 2000,
  retainedBytesMax: 16 * 1024 * 1024,
  sysIntervalMs: 0,
  suspendHoldMs: 30_000,
}

/** One node's real MQTT stack, with simulated time, network and peers. */
export class MqttHarness {
  readonly clock = new VirtualClock()
  readonly timeline = new Timeline(this.clock)
  readonly ownership = new SteeredOwnership()
  readonly forwarder = new SteeredForwarder()
  readonly barrier = new SteeredBarrier(this.clock)
  readonly remote = new HashedRemoteIndex('test')
  readonly local = new TrieLocalIndex()
  readonly errors: { readonly message: string; readonly fields: LogFields | undefined }[] = []
  readonly warnings: { readonly message: string; readonly fields: LogFields | undefined }[] = []
  readonly infos: { readonly message: string; readonly fields: LogFields | undefined }[] = []
  readonly events: ClientEvent[] = []
  /** The node's free capacity, which the test controls. */
  readonly room = { ...unlimitedCapacity }
  admission: Admission | undefined
  readonly journal: StoreSessionJournal
  readonly localRouter: LocalRouter
  readonly diskShare: DiskShare
  readonly broker: MqttBroker

  readonly #disk: Map<string, Uint8Array>

  /** If `serves` is false, the constructor does not call `broker.serve`. */
  constructor(
    options: Partial<MqttOptions> = {},
    store?: Store,
    serves = true,
    disk = new Map<string, Uint8Array>(),
    queues?: QueuePort,
  ) {
    this.#disk = disk
    const { local } = this
    const tickets = new SharedTickets('round-robin', new SeededRandom(2))
    const writer = new JournalWriter(store ?? new MemoryStore({ clock: this.clock, entries: disk }))
    this.journal = new StoreSessionJournal(writer)
    this.localRouter = new LocalRouter(local, this.journal, new StoreSeenJournal(writer), tickets)
    const isBusy = (): boolean => this.admission?.isBusy === true
    this.diskShare = new DiskShare(this.clock)
    this.broker = new MqttBroker(
      {
        clock: this.clock,
        timeline: this.timeline,
        random: new SeededRandom(1),
        logger: {
          ...silentLogger,
          error: (message, fields) => void this.errors.push({ message, fields }),
          warn: (message, fields) => void this.warnings.push({ message, fields }),
          info: (message, fields) => void this.infos.push({ message, fields }),
        },
        room: this.room,
        diskShare: this.diskShare,
        discards: this.localRouter.discards,
        admission: {
          get isBusy() {
            return isBusy()
          },
          admitsConnect: (...request) => this.admission?.admitsConnect(...request) ?? true,
          paceClose: close => (this.admission === undefined ? close() : this.admission.paceClose(close)),
        },
        events: { record: event => void this.events.push(event) },
        journal: this.journal,
        retainedJournal: new StoreRetainedJournal(writer),
        retainedPayloads: payloadsHere,
        retainedIndex: new TopicTreeRetainedIndex(),
        access: {},
        queues,
        willStorage: {
          mayBeOnlyHere: () => false,
          isJournalSufficient: () => false,
        },
        router: new MeshRouter(
          this.localRouter,
          this.remote,
          this.forwarder,
          new SharedGroups('self', {
            tickets,
            random: new SeededRandom(2),
            clock: this.clock,
            isLive: () => true,
            isResponsive: () => true,
            isLinked: () => true,
          }),
        ),
        ownership: this.ownership,
        index: local,
        interest: { added() {}, removed() {}, groupChanged() {} },
        barrier: this.barrier,
        forwarder: this.forwarder,
      },
      { ...defaultOptions, ...options },
    )
    if (serves) this.broker.serve('0.0.0')
  }

  /** Advances the virtual clock by 4 ms so that pending asynchronous work can run. */
  async settle(): Promise<void> {
    for (let i = 0; i < 4; i++) await this.clock.advance(1)
  }

  /** Restores the stored sessions, as after a restart, and lets their clients resume them. */
  async restore(): Promise<void> {
    await this.broker.restore()
    for (const { clientId, token } of this.broker.sessions.unclaimed()) this.ownership.own(clientId, token)
  }

  /** Returns a serving node that has started from what this one has committed to its default store. */
  async afterCrash(options: Partial<MqttOptions> = {}): Promise<MqttHarness> {
    const next = new MqttHarness(options, undefined, false, new Map(this.#disk))
    await next.restore()
    next.broker.serve('0.0.0')
    return next
  }

  open(version: ProtocolVersion = 5): MemoryClient {
    const client = new MemoryClient(version)
    this.broker.sessions.accept(client.stream)
    return client
  }

  /** Connects a client and lets the broker respond. */
  async connect(
    clientId: string,
    packet: Partial<IConnectPacket> = {},
    version: ProtocolVersion = 5,
  ): Promise<MemoryClient> {
    const client = this.open(version)
    client.send({
      cmd: 'connect',
      protocolId: version === 3 ? 'MQIsdp' : 'MQTT',
      protocolVersion: version,
      clientId,
      clean: true,
      keepalive: 0,
      ...packet,
    })
    await this.settle()
    return client
  }

  async subscribe(client: MemoryClient, topic: string, qos: 0 | 1 | 2 = 1): Promise<void> {
    client.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic, qos, nl: false, rap: false, rh: 0 }],
    })
    await this.settle()
  }
}
