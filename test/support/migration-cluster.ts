import { DiskShare } from '../../core/disk-share.ts'
import assert from 'node:assert/strict'
import type { IConnectPacket, Packet } from 'mqtt-packet'
import { HandoffOwner } from '../../coordination/transfer/handoff-owner.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { SessionChannel } from '../../coordination/transfer/session-channel.ts'
import { OwnedSessions } from '../../coordination/claims/owned-sessions.ts'
import { SessionClaims } from '../../coordination/claims/session-claims.ts'
import { decodeOwnership, type StoredOwnership } from '../../coordination/records/session-record.ts'
import { readBack } from '../../coordination/claims/session-readback.ts'
import { SessionHandoff } from '../../coordination/transfer/session-handoff.ts'
import { SessionTransfer } from '../../coordination/transfer/session-transfer.ts'
import { TrieLocalIndex } from '../../routing/index/local-index.ts'
import { LocalRouter } from '../../routing/local-router.ts'
import { MeshRouter } from '../../routing/mesh-router.ts'
import { PeerForwarder } from '../../routing/forward/peer-forwarder.ts'
import { SharedGroups } from '../../routing/index/shared-groups.ts'
import { SharedTickets } from '../../routing/index/shared-tickets.ts'
import { TopicTreeRetainedIndex } from '../../routing/retained/retained-index.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { FaultFreeMesh, type MeshTransport } from './simulated/fault-free-mesh.ts'
import { SimStore, type SimDisk } from './simulated/sim-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { ClientId, FencingToken, NodeId } from '../../core/ids.ts'
import type { Member } from '../../core/ports/membership.ts'
import type { PeerAddress, PeerChannel, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { Acceptance, RemoteGroup } from '../../core/ports/routing.ts'
import type { ClaimAnswer, ClaimRequest, SessionOwnership } from '../../core/ports/session-ownership.ts'
import { unlimitedCapacity } from '../../sim/ports/unlimited-capacity.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { Timeline } from '../../core/timeline.ts'
import { topicMatches } from './topic-matches.ts'
import { MqttBroker } from '../../src/mqtt/mqtt-broker.ts'
import type { MqttOptions } from '../../src/mqtt/mqtt-options.ts'
import { PlainPacketDecoder } from '../../src/mqtt/wire/plain-packet-decoder.ts'
import { JournalWriter } from '../../src/storage/journal-writer.ts'
import { StoreOutboxJournal } from '../../src/storage/store-outbox-journal.ts'
import { StoreRetainedJournal } from '../../src/storage/store-retained-journal.ts'
import { StoreSeenJournal } from '../../src/storage/store-seen-journal.ts'
import { StoreSessionJournal } from '../../src/storage/store-session-journal.ts'
import { until } from '../contract/harness.ts'
import { CutOffStore } from '../coordination/support/cut-off-store.ts'
import { MemoryClient } from '../mqtt/support/memory-stream.ts'
import { defaultOptions } from '../mqtt/support/mqtt-harness.ts'
import { payloadsHere } from './payloads-here.ts'
import { silentLogger } from './silent-logger.ts'

const keys = coordinationKeys('test')
/** A lease longer than any test, so that it never expires. */
const LEASE_MS = 10 ** 9
/** Default time until the other nodes learn of a change in a node's subscriptions. */
export const ROUTE_DELAY_MS = 30
/** Time until an unresponsive peer counts as lagging and is served from its outbox. */
export const ACCEPT_TIMEOUT_MS = 5000

/** One incarnation of a node, with production code for MQTT and migration. The test controls membership and routes. */
export class MigrationNode {
  readonly nodeId: NodeId
  readonly incarnation: number
  readonly broker: MqttBroker
  readonly claims: SessionClaims
  readonly transfer: SessionTransfer
  readonly handoff: SessionHandoff
  readonly handoffOwner: HandoffOwner
  readonly transport: MeshTransport
  readonly store: CutOffStore
  readonly localStore: SimStore
  readonly journal: StoreSessionJournal
  readonly local: LocalRouter
  readonly forwarder: PeerForwarder
  readonly router: MeshRouter
  readonly shared: SharedGroups
  /** Member counts of shared subscriptions on other nodes, keyed by `<group> <filter>`. */
  readonly groups = new Map<string, ReadonlyMap<NodeId, number>>()
  /** Nodes whose subscriptions this node does not know yet. */
  readonly unknownNodes: NodeId[] = []
  /** A test changes its flags to simulate a shortage. */
  readonly room = { ...unlimitedCapacity }
  /** All outgoing forward frames pass through this gate. */
  readonly gate: ForwardGate
  disk: SimDisk
  isAlive = true
  /** The node's lease state. A test increments `generation` to simulate a new lease. */
  readonly presence = { isActive: () => this.isAlive, generation: 0 }
  /** Time until the other nodes learn of a change in this node's subscriptions. */
  routeDelayMs = ROUTE_DELAY_MS
  /** This node's topic filters as the other nodes know them. A filter is active while its count is positive. */
  readonly announced = new Map<string, number>()
  readonly #cluster: MigrationCluster

  constructor(
    cluster: MigrationCluster,
    nodeId: NodeId,
    incarnation: number,
    disk: SimDisk,
    options: Partial<MqttOptions>,
    leaseId: string,
  ) {
    const { clock } = cluster
    const timeline = new Timeline(clock)
    this.#cluster = cluster
    this.nodeId = nodeId
    this.incarnation = incarnation
    this.disk = disk
    this.store = new CutOffStore(cluster.service.connect(), clock)
    this.transport = cluster.network.transport(nodeId)
    const index = new TrieLocalIndex()
    this.localStore = new SimStore({ clock, disk })
    const writer = new JournalWriter(this.localStore)
    this.journal = new StoreSessionJournal(writer)
    const random = new SeededRandom(incarnation)
    const tickets = new SharedTickets('round-robin', random)
    this.local = new LocalRouter(index, this.journal, new StoreSeenJournal(writer), tickets)
    const diskShare = new DiskShare(clock)
    this.gate = new ForwardGate(this.transport, clock)
    this.forwarder = new PeerForwarder(
      {
        transport: this.gate,
        local: this.local,
        secret: 1,
        packets: new PlainPacketDecoder(),
        journal: this.journal,
        outboxJournal: new StoreOutboxJournal(writer),
        clock,
        timeline,
        logger: silentLogger,
        room: this.room,
        diskShare,
      },
      { acceptTimeoutMs: ACCEPT_TIMEOUT_MS, outboxMessagesMax: 100_000, outboxBytesMax: 1024 ** 3 },
    )
    const { peers } = this.forwarder
    this.shared = new SharedGroups(nodeId, {
      tickets,
      random,
      clock,
      isLive: peer => peers.isMember(peer),
      isResponsive: peer => peers.isResponsive(peer),
      isLinked: peer => peers.isResumed(peer),
    })
    const routes = {
      match: (topic: string) => cluster.interested(nodeId, topic),
      matchParts: () => [],
      matchShared: (topic: string) => this.#remoteGroups(topic),
      unknownNodes: this.unknownNodes,
    }
    this.router = new MeshRouter(this.local, routes, this.forwarder, this.shared)
    this.forwarder.onUndelivered((...undelivered) => this.router.redispatch(...undelivered))
    const context = {
      store: this.store,
      clock,
      timeline,
      random: new SeededRandom(incarnation),
      logger: silentLogger,
      keys,
      nodeId,
      transport: this.transport,
      channel: new SessionChannel(this.transport, clock),
    }
    this.broker = new MqttBroker(
      {
        clock,
        timeline,
        random: new SeededRandom(incarnation + 1),
        logger: silentLogger,
        room: this.room,
        diskShare,
        discards: this.local.discards,
        journal: this.journal,
        retainedJournal: new StoreRetainedJournal(writer),
        retainedPayloads: payloadsHere,
        retainedIndex: new TopicTreeRetainedIndex(),
        access: {},
        willStorage: {
          mayBeOnlyHere: () => false,
          isJournalSufficient: () => false,
        },
        router: this.router,
        ownership: this.#ownership(),
        index,
        interest: {
          added: (filter: string) => this.#announce(filter, 1),
          removed: (filter: string) => this.#announce(filter, -1),
          groupChanged() {},
        },
        barrier: {
          whenApplied: (_level, timeoutMs, done) => {
            const isApplied = this.routeDelayMs < timeoutMs
            clock.schedule(isApplied ? this.routeDelayMs + 1 : timeoutMs, () => done(isApplied))
          },
          migrating: step => step(),
          isAppliedUpTo: timeMs => timeMs + this.routeDelayMs < clock.now(),
        },
        forwarder: this.forwarder,
      },
      {
        ...defaultOptions,
        queueMessagesMax: 20_000,
        queueBytesMax: 512 * 1024 * 1024,
        receiveMax: 100,
        ...options,
      },
    )
    const { held } = this.broker.sessions
    const owned = new OwnedSessions({ logger: silentLogger, clock })
    const ownIncarnation = (): number => incarnation
    this.transfer = new SessionTransfer(
      {
        ...context,
        ownIncarnation,
        isActive: () => this.isAlive,
        onHandedOver: () => undefined,
        lastJoin: () => ({ epoch: 1, revision: 0 }),
        hasSeen: () => true,
      },
      owned,
      this.broker.sessions,
    )
    const handoff = {
      ...context,
      ownIncarnation,
      leaseId: () => (this.isAlive ? leaseId : undefined),
      others: () =>
        cluster.members().flatMap(member => (member.nodeId === nodeId ? [] : { ...member, state: 'ready' })),
    }
    this.handoff = new SessionHandoff(handoff, this.transfer)
    this.handoffOwner = new HandoffOwner({ ...handoff, transfer: this.transfer, owned, held })
    this.claims = new SessionClaims({
      ...context,
      owned,
      held,
      presence: this.presence,
      membership: {
        isLive: (node, incarnation) => cluster.nodes.get(node)?.incarnation === incarnation,
        withPending: () => cluster.members(),
      },
      onOwnerLost: 'wait',
      ownerLostGraceMs: 10_000,
      pausedWithin: () => 0,
      isSettling: () => false,
      isAwaitingOwners: () => false,
      failureStatusOf: () => undefined,
      willPublisher: () => undefined,
      isFromBackup: () => false,
      isLinked: () => true,
      mayTakeFrom: () => true,
      isNearlyFull: () => false,
      isStaged: clientId => this.transfer.claimant.isStaged(clientId),
      isLeaving: (clientId, token) => this.broker.sessions.departures.isLeaving(clientId, token),
      ask: (owner, request, token, withinMs) => this.handoff.ask(owner, request, token, withinMs),
    })
    this.claims.start(incarnation, 1)
  }

  async start(): Promise<void> {
    const delivered = await this.broker.restore()
    this.broker.sessions.arrivals.outlived(await this.local.restore())
    for (const id of delivered) this.local.noteDelivered(id)
    await this.forwarder.peers.restore()
    // Must follow `local.restore`, as in production; otherwise it overwrites the stored list of earlier incarnations.
    this.router.start(this.incarnation)
    this.forwarder.peers.startRouting()
    const { sessions } = this.broker
    const memberKey = keys.member(this.nodeId, this.incarnation)
    const ports = {
      store: this.store,
      clock: this.#cluster.clock,
      random: new SeededRandom(this.incarnation),
    }
    const { superseded } = await readBack({ ...ports, keys, memberKey, epoch: 1 }, sessions.unclaimed())
    sessions.discard(superseded)
    for (const { clientId, from } of sessions.arrivals.staged()) {
      await sessions.settleStaged(clientId, await this.transfer.outcomes.tokenOfStaged(clientId, from))
    }
    this.transport.start(this.nodeId, this.incarnation)
    this.transfer.owner.resume()
    this.handoffOwner.start(this.incarnation)
  }

  /** Sends CONNECT; the response arrives as virtual time advances. */
  dial(clientId: string, packet: Partial<IConnectPacket> = {}): MemoryClient {
    const client = new MemoryClient(5)
    this.broker.sessions.accept(client.stream)
    client.send({
      cmd: 'connect',
      protocolId: 'MQTT',
      protocolVersion: 5,
      clientId,
      clean: false,
      keepalive: 0,
      ...packet,
      properties: { sessionExpiryInterval: 3600, ...packet.properties },
    })
    return client
  }

  /** Publishes as if a client of this node had; `isAccepted` turns true when the message may be acknowledged. */
  publish(
    topic: string,
    text: string,
    qos: QoS = 1,
    more: Partial<Publication> = {},
  ): { isAccepted: boolean } {
    const outcome = { isAccepted: false }
    const publication = { ...publicationOf(topic, text, qos), ...more }
    const acceptance = new Counting(() => (outcome.isAccepted = true))
    this.router.publish(publication, acceptance)
    acceptance.complete(this.journal, this.#cluster.clock)
    return outcome
  }

  #remoteGroups(topic: string): RemoteGroup[] {
    const groups: RemoteGroup[] = []
    for (const [name, members] of this.groups) {
      const [group = '', filter = ''] = name.split(' ')
      if (topicMatches(filter, topic)) groups.push({ group, filter, members })
    }
    return groups
  }

  /** True if a filter that this node has announced to the others matches `topic`. */
  wants(topic: string): boolean {
    return [...this.announced].some(([filter, count]) => count > 0 && topicMatches(filter, topic))
  }

  #announce(filter: string, change: 1 | -1): void {
    this.#cluster.clock.schedule(this.routeDelayMs, () => {
      this.announced.set(filter, (this.announced.get(filter) ?? 0) + change)
    })
  }

  #ownership(): SessionOwnership {
    return {
      claim: request => this.#claim(request),
      claimAtOnce: request => this.claims.claimAtOnce(request),
      isWillLeftOut: clientId => this.claims.wills.isLeftOut(clientId),
      boundUser: clientId => this.claims.boundUser(clientId),
      bind: (clientId, token, user) => this.claims.bind(clientId, token, user),
      release: (clientId, token) => this.claims.release(clientId, token),
      setWill: (clientId, token, will, dueAtMs) => this.claims.wills.set(clientId, token, will, dueAtMs),
      setExpiry: (clientId, token, seconds) => this.claims.setExpiry(clientId, token, seconds),
      mayAcknowledge: () => this.isAlive,
    }
  }

  async #claim(request: ClaimRequest): Promise<ClaimAnswer> {
    const answer = await this.claims.claim(request)
    const { clientId } = request
    if (answer.status === 'claimed' && answer.isTransferred) this.transfer.taken(clientId)
    else if (!this.claims.isUnsettled(clientId)) this.transfer.claimant.discard(clientId)
    return answer
  }
}

/** Carries a node's forward frames, and lets a test block or delay them per peer. */
export class ForwardGate implements PeerTransport {
  readonly #transport: PeerTransport
  readonly #clock: VirtualClock
  readonly #held = new Map<NodeId, Uint8Array[]>()
  readonly #delays = new Map<NodeId, number>()

  constructor(transport: PeerTransport, clock: VirtualClock) {
    this.#transport = transport
    this.#clock = clock
  }

  isReachable(nodeId: NodeId): boolean {
    return this.#transport.isReachable(nodeId)
  }

  /** Buffers forward frames to `nodeId` until `release`. They are dropped if the link goes down. */
  hold(nodeId: NodeId): void {
    this.#held.set(nodeId, [])
  }

  release(nodeId: NodeId): void {
    const frames = this.#held.get(nodeId) ?? []
    this.#held.delete(nodeId)
    for (const frame of frames) this.#transport.send(nodeId, 'forward', frame)
  }

  /** Delays forward frames to `nodeId` by `ms` from now on. */
  delay(nodeId: NodeId, ms: number): void {
    this.#delays.set(nodeId, ms)
  }

  send(nodeId: NodeId, channel: PeerChannel, frame: Uint8Array): boolean {
    const held = this.#held.get(nodeId)
    const delayMs = this.#delays.get(nodeId) ?? 0
    if (channel !== 'forward' || (held === undefined && delayMs === 0))
      return this.#transport.send(nodeId, channel, frame)
    if (!this.#transport.isUp(nodeId)) return false
    const copy = Uint8Array.from(frame)
    if (held === undefined)
      this.#clock.schedule(delayMs, () => void this.#transport.send(nodeId, channel, copy))
    else held.push(copy)
    return true
  }

  sendPiece(...piece: Parameters<PeerTransport['sendPiece']>): boolean {
    const [nodeId, channel, head, source, start, end] = piece
    return this.send(nodeId, channel, Buffer.concat([head, source.subarray(start, end)]))
  }

  get self(): PeerTransport['self'] {
    return this.#transport.self
  }

  start(...incarnation: Parameters<PeerTransport['start']>): void {
    this.#transport.start(...incarnation)
  }

  setMembers(members: readonly PeerAddress[]): void {
    this.#transport.setMembers(members)
  }

  get capabilities(): PeerTransport['capabilities'] {
    return this.#transport.capabilities
  }

  isUp(nodeId: NodeId): boolean {
    return this.#transport.isUp(nodeId)
  }

  onFrame(...listener: Parameters<PeerTransport['onFrame']>): void {
    this.#transport.onFrame(...listener)
  }

  onDrain(...listener: Parameters<PeerTransport['onDrain']>): void {
    this.#transport.onDrain(...listener)
  }

  addPeerListener(...listener: Parameters<PeerTransport['addPeerListener']>): void {
    this.#transport.addPeerListener({ ...listener[0] })
    this.#transport.addPeerListener({
      onPeerUp: () => {},
      onPeerDown: ({ nodeId }) => this.#held.get(nodeId)?.splice(0),
    })
  }

  disconnect(...link: Parameters<PeerTransport['disconnect']>): void {
    this.#transport.disconnect(...link)
  }

  close(): Promise<void> {
    return this.#transport.close()
  }
}

class Counting implements Acceptance {
  #expected = 1
  #sequence = 0
  readonly #done: () => void

  constructor(done: () => void) {
    this.#done = done
  }

  expect(): void {
    this.#expected++
  }

  settle(): void {
    if (--this.#expected === 0) this.#done()
  }

  requireCommitted(sequence: number): void {
    this.#sequence = sequence
  }

  complete(journal: StoreSessionJournal, clock: VirtualClock): void {
    if (journal.committed >= this.#sequence) this.settle()
    else clock.schedule(1, () => this.complete(journal, clock))
  }
}

/** Nodes that share a simulated coordination store, network and clock. Routes propagate with a delay. */
export class MigrationCluster {
  readonly clock = new VirtualClock()
  readonly service = new SimCoordinationService(this.clock)
  readonly network = new FaultFreeMesh(this.clock)
  readonly nodes = new Map<NodeId, MigrationNode>()
  /** The latest incarnation of every node, including nodes that are down. */
  readonly #everyNode = new Map<NodeId, MigrationNode>()
  readonly #leases = new Map<number, string>()
  readonly #cuts = new Set<string>()
  #lastIncarnation = 100

  advance(ms: number): Promise<void> {
    return this.clock.advance(ms)
  }

  async start(nodeIds: readonly NodeId[], options: Partial<MqttOptions> = {}): Promise<MigrationNode[]> {
    const nodes: MigrationNode[] = []
    for (const nodeId of nodeIds) nodes.push(await this.boot(nodeId, new Map(), options))
    await this.advance(200)
    return nodes
  }

  async boot(nodeId: NodeId, disk: SimDisk, options: Partial<MqttOptions> = {}): Promise<MigrationNode> {
    const incarnation = ++this.#lastIncarnation
    await this.settled(this.#write(keys.member(nodeId, incarnation), true))
    const { leaseId } = await this.settled(this.service.connect().grantLease(LEASE_MS))
    this.#leases.set(incarnation, leaseId)
    const node = new MigrationNode(this, nodeId, incarnation, disk, options, leaseId)
    // A restarted node inherits its previous incarnation's `groups`, as if it had learned them again before serving.
    for (const [name, members] of this.#everyNode.get(nodeId)?.groups ?? []) node.groups.set(name, members)
    await this.settled(node.start())
    // The other nodes keep the previous incarnation's filters for twice the route delay.
    for (const [filter, count] of this.#everyNode.get(nodeId)?.announced ?? []) {
      node.announced.set(filter, (node.announced.get(filter) ?? 0) + count)
      this.clock.schedule(2 * ROUTE_DELAY_MS, () =>
        node.announced.set(filter, (node.announced.get(filter) ?? 0) - count),
      )
    }
    this.nodes.set(nodeId, node)
    this.#everyNode.set(nodeId, node)
    this.#meet()
    node.broker.serve('0.0.0')
    return node
  }

  /** Simulates `kill -9` and removes the member key at once. Committed data stays in `disk`. */
  async kill(node: MigrationNode): Promise<void> {
    node.isAlive = false
    node.store.setContact('cut')
    node.forwarder.stop()
    node.disk = new Map(node.disk)
    await node.transport.close()
    this.nodes.delete(node.nodeId)
    await this.settled(this.#write(keys.member(node.nodeId, node.incarnation), false))
    await this.settled(this.service.connect().revokeLease(this.#leases.get(node.incarnation) ?? ''))
    this.#meet()
  }

  /** Cuts or restores the link between two nodes, without changing membership. */
  setLink(one: MigrationNode, other: MigrationNode, isUp: boolean): void {
    const name = linkName(one.nodeId, other.nodeId)
    if (isUp) this.#cuts.delete(name)
    else this.#cuts.add(name)
    this.#meet()
  }

  async restart(node: MigrationNode): Promise<MigrationNode> {
    const next = await this.boot(node.nodeId, node.disk)
    await this.advance(200)
    return next
  }

  async settled<T>(promise: Promise<T>, withinMs = 30_000): Promise<T> {
    let isSettled = false
    const settle = (): void => void (isSettled = true)
    promise.then(settle, settle)
    await until(this, 'a promise settles', () => isSettled, withinMs)
    return promise
  }

  /** Makes the client acknowledge each PUBLISH and PUBREL in a later event loop turn. */
  acknowledging(client: MemoryClient): MemoryClient {
    client.onReceived = (packet: Packet) => {
      const answer = answerTo(packet)
      if (answer !== undefined) this.clock.defer(() => client.send(answer))
    }
    return client
  }

  members(): Member[] {
    return Array.from(this.nodes.values(), node => ({ ...this.#address(node) }) as Member)
  }

  recordOf(clientId: ClientId): StoredOwnership | undefined {
    const entry = this.service.state.get(keys.session(clientId))
    return entry && decodeOwnership(entry)
  }

  tokenOf(clientId: ClientId): FencingToken {
    return this.recordOf(clientId)?.token ?? assert.fail('nobody owns it')
  }

  /** Returns the other nodes, including those that are down, for which `nodeId` knows a matching filter. */
  interested(nodeId: NodeId, topic: string): NodeId[] {
    return [...this.#everyNode.values()]
      .filter(node => node.nodeId !== nodeId && node.wants(topic))
      .map(node => node.nodeId)
  }

  #address(node: MigrationNode): PeerAddress {
    const { nodeId, incarnation, transport } = node
    return { nodeId, incarnation, ...transport.self }
  }

  #meet(): void {
    for (const node of this.nodes.values()) {
      const others = [...this.nodes.values()].filter(other => other !== node)
      const addresses = others.map(other => this.#address(other))
      node.forwarder.setMembers(addresses)
      node.broker.sessions.tails.setMembers(
        addresses.map(({ nodeId }) => ({ nodeId, state: 'ready' })),
        [node, ...others].map(({ incarnation }) => incarnation),
      )
      node.transport.setMembers(
        addresses.filter(({ nodeId }) => !this.#cuts.has(linkName(node.nodeId, nodeId))),
      )
    }
  }

  async #write(key: string, isThere: boolean): Promise<void> {
    const put = { type: 'put', key, value: new Uint8Array(0) } as const
    const success = [isThere ? put : ({ type: 'delete', key } as const)]
    await this.service.connect().transact({ compare: [], success, failure: [] })
  }
}

function linkName(...nodeIds: NodeId[]): string {
  return nodeIds.sort().join(' ')
}

function publicationOf(topic: string, text: string, qos: QoS): Publication {
  return {
    topic,
    payload: Buffer.from(text),
    qos,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: 'publisher',
  }
}

function answerTo(packet: Packet): Packet | undefined {
  const messageId = packet.messageId ?? 0
  if (packet.cmd === 'publish' && packet.qos === 1) return { cmd: 'puback', messageId }
  if (packet.cmd === 'publish' && packet.qos === 2) return { cmd: 'pubrec', messageId }
  return packet.cmd === 'pubrel' ? { cmd: 'pubcomp', messageId } : undefined
}

export function textsOf(client: MemoryClient): string[] {
  return client.of('publish').map(({ payload }) => String(payload))
}
