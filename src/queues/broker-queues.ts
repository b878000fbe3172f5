/** Durable queues on one node: the declarations, the queues that it owns, and connections to queues on other nodes. */
import { DeadLetterStore } from './dead-letter-store.ts'
import { QueueRecords, type NewQueue } from './queue-records.ts'
import type { Coordinator } from '../../coordination/coordinator.ts'
import type { CoordinationContext } from '../../coordination/coordination-context.ts'
import { QueueChannel } from './consumers/queue-channel.ts'
import { GrapevineError } from '../../core/errors.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { Feature } from '../../core/ports/feature.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type {
  PurgeTarget,
  QueueChanges,
  QueueControl,
  QueueDeclaration,
  QueueMessage,
  QueueOptions,
  QueueStatus,
  QueueUpdateRefusal,
  RedriveResult,
} from '../../core/ports/queues.ts'
import type { RemoteIndex } from '../../core/ports/routing.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import { within } from '../../core/promises.ts'
import type { Publication } from '../../core/publication.ts'
import { queueClientId, queueNameOf } from '../../core/queues/queue-names.ts'
import { partitionBytesMax, sumCounters } from '../../core/queues/queue-partitions.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { MqttServices } from '../mqtt/mqtt-services.ts'
import type { MqttBroker } from '../mqtt/mqtt-broker.ts'
import { pause } from '../../core/backoff.ts'
import { tenantOfName } from '../../core/directory/tenant-names.ts'
import { ClientQueues } from './clients/client-queues.ts'
import { PartitionConnections } from './consumers/partition-connections.ts'
import { OwnedQueues } from './placement/owned-queues.ts'
import type { QueueDispatcher } from './partition/queue-dispatcher.ts'
import { countCauses } from './partition/count-causes.ts'
import { purgePartitions } from './partition/purge-partitions.ts'
import { QueueSession } from './partition/queue-session.ts'
import { QueueConnections } from './consumers/queue-connections.ts'
import { republish, redrive, type RedrivePorts } from './consumers/redrive.ts'
import { QueueResizer, type ResizerPorts } from './placement/queue-resizer.ts'
import { MissingQueues } from './missing-queues.ts'
import { perQueueMetrics } from './per-queue-metrics.ts'
import { queueMetrics } from './queue-metrics.ts'
import { updatedDeclaration } from './queue-update.ts'
import { namedDeadLettersCheck } from './named-dead-letters.ts'
import { partitionBalancer } from './placement/partition-balancer.ts'
import { PartitionLocator } from './placement/partition-locator.ts'
import { RivalResizes } from './placement/rival-resizes.ts'
import { reclaimCheck } from './placement/reclaim-watch.ts'
import { sources, type PublishOrigin } from '../mqtt/publish-origin.ts'

const CHECK_INTERVAL_MS = 1000
const LOAD_TIMEOUT_MS = 30_000

interface QueuePorts extends CoordinationContext {
  readonly timeline: Timeline
  readonly transport: Pick<PeerTransport, 'addPeerListener' | 'isUp' | 'capabilities'>
  readonly coordinator: Coordinator
  readonly journal: Pick<SessionJournal, 'appended' | 'committed'>
  /** The MQTT core calls the queues, so it is built after them. */
  readonly mqtt: () => MqttBroker
  readonly barrier: MqttServices['barrier']
  readonly diskShare: MqttServices['diskShare']
  readonly configured: readonly QueueOptions[]
  readonly webhooks: RedrivePorts['webhooks']
  readonly routing: Pick<ResizerPorts, 'router' | 'local' | 'forwarder' | 'offlineIncarnations'> & {
    readonly remote: RemoteIndex
  }
}

export class BrokerQueues implements QueueControl, Feature {
  /** A resize may have replaced a restored partition, which would take the new partitions' forwards until its declaration is loaded. */
  readonly loadBefore = 'links'
  readonly records: QueueRecords
  readonly partitionConnections: PartitionConnections
  /** Connects consumers inside this process to queues on any node. */
  readonly connector: QueueConnections
  readonly clients: ClientQueues
  readonly deadLetters: DeadLetterStore
  /** Configured queues that `start` does not create, because they were deleted and this node's file is outdated (PROTOCOL 22.3). */
  readonly superseded = new Set<string>()
  /** Called when a partition opens here or is updated, and without a dispatcher when it closes other than by `stop`. */
  onPartitionChanged: (name: string, dispatcher: QueueDispatcher | undefined) => void = () => undefined
  readonly #ports: QueuePorts
  readonly #rivals: RivalResizes
  readonly #locator: PartitionLocator
  readonly #missing: MissingQueues
  #owned: OwnedQueues | undefined
  #resizer: QueueResizer | undefined
  #checkTimer: Timer | undefined
  #mqtt: MqttBroker | undefined
  readonly #publish = async (
    message: Publication,
    origin: PublishOrigin = { source: sources.transfer },
  ): Promise<boolean> => {
    if (this.#mqtt === undefined) throw new Error('the node has not joined')
    return (await this.#mqtt.publications.publishAndWait(message, origin)) === undefined
  }
  readonly #loaded = Promise.withResolvers<true>()
  readonly #onKnown: (() => void)[] = []

  constructor(ports: QueuePorts) {
    const { nodeId, transport, coordinator } = ports
    this.#ports = ports
    this.records = new QueueRecords({
      ...ports,
      onChanged: () => {
        this.#rivals.detectRestore()
        this.#missing.declare()
        this.#changed()
        for (const listener of this.#onKnown) listener()
        this.#loaded.resolve(true)
      },
    })
    const held = () => ports.mqtt().sessions.held
    this.#rivals = new RivalResizes({ records: this.records, epoch: coordinator.epoch, held })
    this.#missing = new MissingQueues({
      logger: ports.logger,
      records: this.records,
      declare: queue => this.#declare(queue),
    })
    this.#locator = new PartitionLocator({
      ...ports,
      records: this.records,
      held,
      isDisowned: clientId => this.clients.isDisowned(clientId),
    })
    const links = new QueueChannel({ ...ports, channel: coordinator.channel })
    this.partitionConnections = new PartitionConnections({
      ...ports,
      links,
      find: name => this.#locator.find(name),
      isDeleted: name => this.records.isKnown && !this.records.parts.has(name),
    })
    this.connector = new QueueConnections({
      ...ports,
      partitions: this.partitionConnections,
      partsOf: name => this.records.partsOf(name),
      mayMissResize: () => this.records.isReloading || !coordinator.mayAcknowledge(),
    })
    this.deadLetters = new DeadLetterStore({
      ...ports,
      records: this.records,
      declare: queue => this.#declare(queue).finally(() => this.#changed()),
      isRouted: name => this.isRouted(name),
      publish: this.#publish,
    })
    this.clients = new ClientQueues({
      deadLetters: this.deadLetters,
      declarations: this.records,
      connector: this.connector,
      epoch: () => coordinator.epoch.current,
      sessionOf: clientId => ports.mqtt().sessions.held.get(clientId),
    })
    transport.addPeerListener({
      onPeerUp: () => {
        if (this.records.isKnown) this.#missing.declare()
      },
      onPeerDown: peer => {
        if (peer.nodeId !== nodeId) this.partitionConnections.linkDown(peer.nodeId)
      },
    })
  }

  /** Calls back when the declarations have been loaded, and whenever they change. */
  onKnown(listener: () => void): void {
    this.#onKnown.push(listener)
  }

  /** Loads the declarations. Rejects with COORDINATION_UNAVAILABLE. */
  async load(): Promise<void> {
    this.#ports.coordinator.ownership.claims.beforeReclaim = () => this.#rivals.yieldRecords()
    const { held } = this.#ports.mqtt().sessions
    const stored = [...held.loaded.values()].filter(session => session instanceof QueueSession)
    this.records.start(stored.flatMap(({ declaredAs }) => declaredAs?.part?.of ?? declaredAs ?? []))
    if (!(await within(this.#ports.clock, LOAD_TIMEOUT_MS, this.#loaded.promise)))
      throw new GrapevineError(
        'COORDINATION_UNAVAILABLE',
        'could not read the queue declarations from the coordination store; check that it is reachable, then start the node again',
      )
  }

  /** Declares the configured queues and starts the periodic checks. */
  start(onReady: () => void): void {
    const { nodeId, clock, coordinator, barrier, configured } = this.#ports
    const mqtt = (this.#mqtt = this.#ports.mqtt())
    this.#missing.configure(configured.filter(({ name }) => !this.superseded.has(name)))
    this.#owned = new OwnedQueues({
      clock,
      nodeId,
      services: { ownership: coordinator.ownership, barrier },
      sessions: mqtt.sessions,
      queues: this.records,
      candidates: () => this.#locator.candidates(),
      canOwn: (member, declaration) => this.#locator.canOwn(member, declaration),
      offer: (clientId, to) => coordinator.ownership.offer(clientId, to),
      ownerOf: async clientId => {
        const owner = await this.#locator.ownerOf(clientId)
        return owner === undefined || coordinator.knownNodes.isRetired(owner) ? undefined : owner
      },
      isRetired: id => coordinator.knownNodes.isRetired(id) && !this.#ports.transport.isUp(id),
      publish: this.#publish,
      storeDeadLetter: (letter, kind) => this.deadLetters.store(letter, kind),
      isRouted: name => this.isRouted(name),
      isMember: incarnation => coordinator.members.some(member => member.incarnation === incarnation),
      whenFlushed: done => {
        if (coordinator.ownership.awaitedOwners().length > 0) return
        this.#ports.routing.forwarder.whenFlushed(unflushed => unflushed.length === 0 && done())
      },
      onOpenChanged: (name, dispatcher) => {
        this.partitionConnections.setOpen(name, dispatcher)
        this.onPartitionChanged(name, dispatcher)
      },
      onUpdated: (name, dispatcher) => this.onPartitionChanged(name, dispatcher),
    })
    this.#owned.start()
    // After the store is replaced, retry a failed repair as soon as this node re-registers. Other nodes refuse new queue names only until
    // this node has also reclaimed its sessions (see `#declare`).
    coordinator.addListener({
      onMembersChanged: () => this.records.follower.repair.run(),
      // While this node was not a member, the others did not wait for it before they switched to new partitions.
      onResumed: (lost, hasReregistered) => {
        if (hasReregistered) this.records.reload()
        if (lost.some(clientId => queueNameOf(clientId) !== undefined)) this.#changed()
      },
    })
    this.#resizer = new QueueResizer({
      ...this.#ports.routing,
      clock,
      incarnations: () => this.#incarnations(),
      mqtt,
      records: this.records,
      memory: coordinator.epoch,
      countersOf: partition => this.statusOf(partition),
      onReady,
      others: () => coordinator.members.filter(member => member.nodeId !== nodeId),
      announceRouted: routedResizeNumber => coordinator.presence.describe({ routedResizeNumber }),
    })
    const rebalance = partitionBalancer({
      hasHeadroom: id =>
        coordinator.members.some(member => member.nodeId === id && member.lacksHeadroom !== true),
      nodeId,
      clock,
      ...this.#ports.routing,
      queues: () => this.records.all(),
      candidates: () => this.#locator.candidates(),
      canOwn: (member, declaration) => this.#locator.canOwn(member, declaration),
      misplaced: () =>
        [...this.records.parts.values()].filter(
          part => !this.#locator.canOwn(nodeId, part) && this.statusOf(part.name) !== undefined,
        ),
      migrate: async (partition, to) => this.#owned?.migrate(partition, to),
    })
    const checkReclaims = reclaimCheck({
      nodeId,
      coordinator,
      partitions: () =>
        [...this.records.parts.keys()].flatMap(name => mqtt.sessions.held.get(queueClientId(name)) ?? []),
      recordOf: clientId => this.#locator.recordOf(clientId),
      onSurrendered: () => this.#changed(),
    })
    const checkNamedDeadLetters = namedDeadLettersCheck(this.records)
    this.#checkTimer = clock.repeat(CHECK_INTERVAL_MS, () => {
      this.#missing.declare()
      this.#resizer?.check()
      checkReclaims()
      checkNamedDeadLetters()
      if (!mqtt.sessions.isDraining) rebalance()
    })
    this.#missing.declare()
  }

  /** True once this node publishes to the new partitions of every resized ordered queue, or its wait at startup has timed out. */
  mayServe(): boolean {
    return this.#resizer?.isReady() ?? false
  }

  /** See `PartitionLocator.isRouted`. */
  isRouted(name: string): Promise<boolean> {
    return this.#locator.isRouted(name)
  }

  stop(): void {
    this.records.follower.close()
    this.#loaded.resolve(true)
    this.partitionConnections.stop()
    this.#owned?.stop()
    this.#resizer?.stop()
    // A pending admin request must not restart the resizer's timer.
    this.#resizer = undefined
    this.#checkTimer?.cancel()
  }

  metrics(): readonly Metric[] {
    const totals = queueMetrics(
      () => this.here(),
      () => this.#owned?.totals ?? sumCounters([]),
    )
    return [...totals, ...perQueueMetrics(this.declared(), this.here(), queue => this.bytesMaxOf(queue))]
  }

  bytesMaxOf(declaration: QueueDeclaration): number {
    // The share is infinite while the free disk space is unknown, which JSON cannot express.
    return Math.min(partitionBytesMax(declaration, this.#ports.diskShare), Number.MAX_SAFE_INTEGER)
  }

  get isLoaded(): boolean {
    return this.records.isKnown
  }

  declared(): readonly QueueDeclaration[] {
    return [...this.records.all()].sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  here(): readonly QueueStatus[] {
    return this.#owned?.here() ?? []
  }

  statusOf(partition: string): QueueStatus | undefined {
    return this.#owned?.statusOf(partition)
  }

  /** See `PartitionLocator.drainTarget`. */
  drainTarget(clientId: string, preferred: NodeId, targets: readonly NodeId[]): NodeId {
    return this.#locator.drainTarget(clientId, preferred, targets)
  }

  async declare(options: QueueOptions): ReturnType<QueueControl['declare']> {
    const tenant = tenantOfName(options.name)
    if (tenant !== undefined && this.#mqtt?.access.rules?.tenants?.active.has(tenant) !== true)
      return 'no-tenant'
    const outcome = await this.#declare(options)
    this.#changed()
    return outcome
  }

  async #declare(options: NewQueue): ReturnType<QueueRecords['declare']> {
    if (this.records.get(options.name) === undefined) this.#requireRestoredQueues()
    return this.records.declare(options)
  }

  /**
   * With `sessions.onOwnerLost: wait`, throws while a node has yet to reclaim its sessions in a replaced coordination store. That node may
   * hold a queue with partitions that this node does not know, whose messages a new declaration or a resize would reorder.
   */
  #requireRestoredQueues(): void {
    const awaited = this.#ports.coordinator.ownership.awaitedOwners()
    if (awaited.length === 0) return
    throw new GrapevineError(
      'COORDINATION_UNAVAILABLE',
      `the coordination store was replaced, and these nodes have not restored their queues in it yet: ${awaited.join(', ')}; start them, or remove them with grapevine nodes forget`,
    )
  }

  async resize(name: string, partitions: number): ReturnType<QueueControl['resize']> {
    if (partitions !== (this.records.get(name)?.partitions ?? 1)) this.#requireRestoredQueues()
    const outcome = await this.records.resize(name, partitions)
    this.#changed()
    return outcome
  }

  update(name: string, changes: QueueChanges): ReturnType<QueueControl['update']> {
    return this.change<QueueUpdateRefusal>(name, current => updatedDeclaration(current, changes))
  }

  /** Applies `change` to the queue's stored declaration (see `QueueRecords.update`), then reconciles the local queues. */
  async change<Refusal extends { readonly refusal: string }>(
    name: string,
    change: (current: QueueDeclaration) => QueueDeclaration | Refusal,
  ): Promise<'updated' | 'unknown' | Refusal> {
    const outcome = await this.records.update(name, change)
    this.#changed()
    return outcome
  }

  async delete(name: string): Promise<boolean> {
    const isDeleted = await this.records.delete(name)
    this.#changed()
    return isDeleted
  }

  #incarnations(): readonly Incarnation[] | undefined {
    const { members, unseen } = this.#ports.coordinator
    return unseen.list.length > 0 ? undefined : members.map(({ incarnation }) => incarnation)
  }

  #changed(): void {
    this.#owned?.reconcile()
    this.#resizer?.check()
    this.connector.refresh()
    this.partitionConnections.attachAll()
  }

  look(name: string, messagesMax: number): readonly QueueMessage[] | undefined {
    const dispatchers = this.#owned?.dispatchersOf(name) ?? []
    return dispatchers.length === 0 ? undefined : dispatchers.flatMap(one => one.monitor.peek(messagesMax))
  }

  purge(name: string, partitions: readonly PurgeTarget[]): ReturnType<QueueControl['purge']> {
    return purgePartitions(this.#owned?.dispatchersOf(name) ?? [], partitions)
  }

  countCauses(name: string): ReturnType<QueueControl['countCauses']> {
    return countCauses(this.#owned?.dispatchersOf(name) ?? [])
  }

  republish(name: string, count: number): Promise<number> {
    return republish(name, count, this.#redrivePorts)
  }

  redrive(name: string, count: number, available: ReadonlySet<string>): Promise<RedriveResult> {
    return redrive(name, count, available, this.#redrivePorts)
  }

  get #redrivePorts(): RedrivePorts {
    const { clock, webhooks } = this.#ports
    return { connector: this.connector, webhooks, publish: this.#publish, wait: ms => pause(clock, ms) }
  }
}
