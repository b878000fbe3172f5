import assert from 'node:assert/strict'
import { Coordinator } from '../../../coordination/coordinator.ts'
import { etcdLoadOf } from '../../../coordination/mode/etcd-footprint.ts'
import { StoreSize } from '../../../coordination/store/store-size.ts'
import { InterestExchange } from '../../../gossip/interest-exchange.ts'
import { HashedRemoteIndex } from '../../../routing/index/remote-index.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../../sim/ports/sim-coordination-store.ts'
import { SimGossipBus, type SimGossip } from '../../support/simulated/sim-gossip.ts'
import { FaultFreeMesh, type MeshTransport } from '../../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { NodeId } from '../../../core/ids.ts'
import type {
  CoordinationOutcome,
  CoordinationStoreStatus,
  CoordinationTransaction,
} from '../../../core/ports/coordination-store.ts'
import type { Gossip, GossipListener } from '../../../core/ports/gossip.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { LocalGroup } from '../../../core/ports/routing.ts'
import type {
  ModeAnswer,
  ModeStatus,
  SubscriptionMode,
  SwitchPhase,
} from '../../../core/ports/subscription-mode.ts'
import { Timeline } from '../../../core/timeline.ts'
import { until } from '../../contract/harness.ts'
import { CutOffStore } from '../../coordination/support/cut-off-store.ts'
import { plainHolder } from '../../coordination/support/plain-holder.ts'
import { RecordingLogger } from '../../coordination/support/recording-logger.ts'

const CLUSTER = 'test'
const BARRIER_MS = 5000
const ROUTE_PREFIX_BYTES = 32

/** A coordination store that can corrupt the interest records that a node writes. */
class AlteringStore extends CutOffStore {
  alter: ((key: string, value: Uint8Array) => Uint8Array) | undefined
  /** While this returns true, the node's acknowledgements of the phases of a mode switch do not reach the store. */
  withholdsAcks: () => boolean = () => false
  /** The prefixes of all range reads. */
  readonly ranges: string[] = []
  /** Overrides fields of the store's status. */
  reported: Partial<CoordinationStoreStatus> = {}
  /** Refuses every put, as etcd does with its NOSPACE alarm. */
  isFull = false

  override async status(): Promise<CoordinationStoreStatus> {
    return { ...(await super.status()), ...this.reported }
  }

  override range(prefix: string): ReturnType<CutOffStore['range']> {
    this.ranges.push(prefix)
    return super.range(prefix)
  }

  override transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    const { alter } = this
    const isAck = transaction.success.some(({ type, ...rest }) => {
      return type === 'put' && 'key' in rest && rest.key.includes('/mode-acks/')
    })
    if (isAck && this.withholdsAcks()) {
      return Promise.resolve({ outcome: 'unavailable', reason: 'withheld by the test' })
    }
    if (this.isFull && transaction.success.some(({ type }) => type === 'put'))
      return Promise.resolve({ outcome: 'unavailable', reason: 'database space exceeded', isRefusal: true })
    if (alter === undefined) return super.transact(transaction)
    const success = transaction.success.map(operation => {
      if (operation.type !== 'put' || !operation.key.includes('/routes/')) return operation
      return { ...operation, value: alter(operation.key, operation.value) }
    })
    return super.transact({ ...transaction, success })
  }
}

/** Gossip that can be corrupted on its way to one node. */
class AlteringGossip implements Gossip {
  readonly #inner: SimGossip
  alter: ((message: Uint8Array) => Uint8Array | undefined) | undefined
  published = 0

  constructor(inner: SimGossip) {
    this.#inner = inner
  }

  publish(message: Uint8Array): boolean {
    this.published++
    return this.#inner.publish(message)
  }

  onMessage(listener: GossipListener): void {
    this.#inner.onMessage((message, from) => {
      const altered = this.alter === undefined ? message : this.alter(message.slice())
      if (altered !== undefined) listener(altered, from)
    })
  }

  close(): void {
    this.#inner.close()
  }
}

/** One node: its coordinator and interest exchange, with the production index. */
export class ModeNode {
  readonly nodeId: NodeId
  readonly coordinator: Coordinator
  readonly exchange: InterestExchange
  readonly index = new HashedRemoteIndex(CLUSTER)
  readonly store: AlteringStore
  readonly gossip: AlteringGossip
  readonly transport: MeshTransport
  readonly logger = new RecordingLogger()
  readonly filters = new Set<string>()
  readonly groups = new Map<string, LocalGroup>()
  /** Filters that reached the `all` barrier and are still subscribed. */
  readonly promised = new Set<string>()
  isAlive = true
  /** Serial number of the current subscription to each filter, so that the barrier of an earlier one is ignored. */
  readonly #current = new Map<string, number>()
  #subscriptions = 0
  #peers: readonly NodeId[] = []

  constructor(world: ModeWorld, nodeId: NodeId, seed: number, initialMode: SubscriptionMode) {
    const { clock, service, network, bus } = world
    this.nodeId = nodeId
    this.transport = network.transport(nodeId)
    this.store = new AlteringStore(service.connect(), clock)
    this.gossip = new AlteringGossip(bus.member(this.transport.self.peerId))
    const { transport, logger } = this
    const random = new SeededRandom(seed)
    const storeSize = new StoreSize(this.store, { clock, random, logger })
    storeSize.start()
    this.coordinator = new Coordinator(
      {
        store: this.store,
        storeSize,
        transport,
        clock,
        timeline: new Timeline(clock),
        random: new SeededRandom(seed),
        logger,
      },
      {
        cluster: CLUSTER,
        nodeId,
        leaseTtlMs: 10_000,
        renewIntervalMs: 3000,
        leaseMarginMs: 1000,
        onOwnerLost: 'wait',
        initialMode,
      },
    )
    this.coordinator.ownership.serve(plainHolder(() => {}))
    this.exchange = new InterestExchange(
      {
        gossip: this.gossip,
        transport,
        records: this.coordinator.routes,
        local: { filters: () => [...this.filters] },
        remote: this.index,
        clock,
        logger,
      },
      { cluster: CLUSTER, batchIntervalMs: 20, digestIntervalMs: 1000 },
    )
    this.coordinator.addListener({ onMembersChanged: members => this.#meet(members) })
  }

  get mode(): ModeStatus {
    return this.coordinator.mode.status()
  }

  async join(): Promise<void> {
    const incarnation = await this.coordinator.join({
      peerId: this.transport.self.peerId,
      addresses: this.transport.self.addresses,
      state: 'ready',
      version: '0.0.0',
      mqttAddress: '127.0.0.1:1',
      adminUrl: 'http://127.0.0.1:2',
      startedAtMs: 0,
    })
    this.transport.start(this.nodeId, incarnation)
    this.exchange.start(this.nodeId, incarnation)
    this.coordinator.mode.serve(this.exchange.feeds, () =>
      etcdLoadOf(this.exchange.feeds.feedLoad(), ROUTE_PREFIX_BYTES),
    )
    this.#meet(this.coordinator.members)
  }

  /** Subscribes. Once the `all` barrier is reached, `ModeWorld.advance` checks that the other nodes find the subscription. */
  subscribe(filter: string): void {
    if (this.filters.has(filter)) return
    this.filters.add(filter)
    const subscription = ++this.#subscriptions
    this.#current.set(filter, subscription)
    this.exchange.added(filter)
    this.exchange.whenApplied('all', BARRIER_MS, isApplied => {
      if (isApplied && this.#current.get(filter) === subscription) this.promised.add(filter)
    })
  }

  unsubscribe(filter: string): void {
    if (!this.filters.delete(filter)) return
    this.#current.delete(filter)
    this.promised.delete(filter)
    this.exchange.removed(filter)
  }

  share(members: number): void {
    if (members > 0) this.groups.set('g', { group: 'g', filter: 'jobs/#', members, connected: members })
    else this.groups.delete('g')
    this.exchange.groupChanged('g', 'jobs/#', members, members)
  }

  request(to: SubscriptionMode): Promise<ModeAnswer> {
    return this.coordinator.mode.request(to, this.exchange.feeds.recordedBytes())
  }

  /** Keeps a mode switch in `phase`, by withholding this node's acknowledgement, until `release` is called. */
  hold(phase: SwitchPhase): void {
    this.store.withholdsAcks = () => this.mode.current?.phase === phase
  }

  release(): void {
    this.store.withholdsAcks = () => false
  }

  /** Simulates kill -9. */
  async kill(): Promise<void> {
    this.isAlive = false
    this.store.setContact('cut')
    this.gossip.close()
    this.exchange.stop()
    await this.transport.close()
  }

  knows(other: ModeNode): boolean {
    return this.#peers.includes(other.nodeId) && !this.exchange.missing.includes(other.nodeId)
  }

  #meet(members: readonly Member[]): void {
    if (!this.isAlive) return
    const others = members.filter(({ nodeId }) => nodeId !== this.nodeId)
    this.#peers = others.map(({ nodeId }) => nodeId)
    this.exchange.setMembers(others)
    this.transport.setMembers(others)
  }
}

/**
 * Nodes that share a simulated store, network and gossip. `advance` runs in 5 ms steps. Each step adds and removes
 * filters if churn is on, and checks that each live node finds the confirmed subscriptions of the peers whose interest it has.
 */
export class ModeWorld {
  readonly clock = new VirtualClock()
  readonly service = new SimCoordinationService(this.clock)
  readonly network = new FaultFreeMesh(this.clock)
  readonly bus = new SimGossipBus(this.clock)
  readonly nodes: ModeNode[] = []
  readonly #random: SeededRandom
  readonly #initialMode: SubscriptionMode
  hasChurn = false
  /** Applied to each node before it joins. */
  prepare: (node: ModeNode) => void = () => {}
  /** Number of index lookups that `advance` has made to check confirmed subscriptions. */
  checks = 0
  #made = 0

  constructor(seed = 1, initialMode: SubscriptionMode = 'gossip') {
    this.#random = new SeededRandom(seed)
    this.#initialMode = initialMode
  }

  get live(): readonly ModeNode[] {
    return this.nodes.filter(({ isAlive }) => isAlive)
  }

  get leader(): ModeNode | undefined {
    return this.live.find(({ coordinator }) => coordinator.leadership.isLeading)
  }

  async start(...nodeIds: NodeId[]): Promise<ModeNode[]> {
    const nodes = nodeIds.map(nodeId => {
      const node = new ModeNode(this, nodeId, 100 + ++this.#made, this.#initialMode)
      this.nodes.push(node)
      this.prepare(node)
      return node
    })
    await this.settled(Promise.all(nodes.map(node => node.join())))
    await this.until('everybody knows everybody', () => this.isWhole && this.leader !== undefined)
    return nodes
  }

  get isWhole(): boolean {
    return this.live.every(node => this.live.every(other => other === node || node.knows(other)))
  }

  async advance(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 5) {
      if (this.hasChurn) this.#churn()
      await this.clock.advance(Math.min(5, left))
      this.#check()
    }
  }

  until(what: string, condition: () => boolean, withinMs = 30_000): Promise<void> {
    return until(this, what, condition, withinMs)
  }

  async settled<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): void => void (isSettled = true)
    promise.then(settle, settle)
    await this.until('a promise settles', () => isSettled)
    return promise
  }

  /** Requests a switch of the subscription mode through `node` and asserts that the request is accepted. */
  async begin(node: ModeNode, to: SubscriptionMode): Promise<void> {
    const answer = await this.settled(node.request(to))
    assert.equal(answer.isAccepted, true)
  }

  /** Advances until the switch is in that phase on every live node. */
  reach(phase: SwitchPhase): Promise<void> {
    return this.until(phase, () => this.live.every(({ mode }) => mode.current?.phase === phase))
  }

  /** Advances until the switch has ended on every live node, and returns the status of the first one. */
  async end(): Promise<ModeStatus> {
    const [first] = this.live
    assert.ok(first !== undefined)
    await this.until(
      'the switch ends',
      () => this.live.every(({ mode }) => mode.current === undefined && mode.epoch === first.mode.epoch),
      90_000,
    )
    return first.mode
  }

  /** Stops the churn, then asserts that every live node finds exactly the other live nodes that subscribe to each topic. */
  async assertConverged(): Promise<void> {
    this.hasChurn = false
    await this.advance(3000)
    for (const node of this.live) {
      for (const topic of TOPICS) {
        const expected = this.live.filter(other => other !== node && wants(other, topic))
        assert.deepEqual(
          [...node.index.match(topic)].sort(),
          expected.map(({ nodeId }) => nodeId).sort(),
          `${topic} at ${node.nodeId}`,
        )
      }
      assert.deepEqual(node.exchange.missing, [])
    }
  }

  /** Makes the store report to `nodes` that this share of its quota is in use. */
  fill(share: number, nodes: readonly ModeNode[] = this.nodes): void {
    const quotaBytes = 4 * 2 ** 20
    const sizeBytes = share * quotaBytes
    for (const { store } of nodes) store.reported = { quotaBytes, sizeBytes, sizeInUseBytes: sizeBytes }
  }

  routeKeys(): readonly string[] {
    return this.service.state.range(`/grapevine/${CLUSTER}/routes/`).map(({ key }) => key)
  }

  #churn(): void {
    for (const node of this.live) {
      if (this.#random.fraction() > 0.5) continue
      const topic = TOPICS[Math.floor(this.#random.fraction() * TOPICS.length)] as string
      const filter = this.#random.fraction() < 0.3 ? `${topic}/#` : topic
      if (node.filters.has(filter)) node.unsubscribe(filter)
      else node.subscribe(filter)
      if (this.#random.fraction() < 0.1) node.share(Math.floor(this.#random.fraction() * 3))
    }
  }

  #check(): void {
    for (const subscriber of this.live) {
      for (const filter of subscriber.promised) {
        const topic = filter.replace('/#', '')
        for (const node of this.live) {
          // Skips a node that does not have the subscriber's interest yet, such as one that joined after the barrier.
          if (node === subscriber || !node.knows(subscriber)) continue
          this.checks++
          assert.ok(
            node.index.match(topic).includes(subscriber.nodeId),
            `${node.nodeId} misses ${filter} of ${subscriber.nodeId} at ${this.clock.now()} ms`,
          )
        }
      }
    }
  }
}

const TOPICS = Array.from({ length: 40 }, (_, i) => `site/${i}`)

function wants(node: ModeNode, topic: string): boolean {
  return node.filters.has(topic) || node.filters.has(`${topic}/#`)
}
