import { DiskShare } from '../../../core/disk-share.ts'
import { createInterestStats } from '../../../gossip/interest-stats.ts'
import { MachineRelay } from '../../../gossip/relay/machine-relay.ts'
import { decodeInterestFrame } from '../../../gossip/wire/interest-frame-codec.ts'
import type { PeerAddress } from '../../../core/ports/peer-transport.ts'
import type { Acceptance, LocalSubscription, RemoteGroup, RemoteIndex } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'
import type { QoS } from '../../../core/qos.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { StoreOutboxJournal } from '../../../src/storage/store-outbox-journal.ts'
import { StoreSeenJournal } from '../../../src/storage/store-seen-journal.ts'
import { PlainPacketDecoder } from '../../../src/mqtt/wire/plain-packet-decoder.ts'
import { TrieLocalIndex } from '../../../routing/index/local-index.ts'
import { LocalRouter } from '../../../routing/local-router.ts'
import { MeshRouter } from '../../../routing/mesh-router.ts'
import { SharedGroups } from '../../../routing/index/shared-groups.ts'
import { SharedTickets, type SharedStrategy } from '../../../routing/index/shared-tickets.ts'
import { PeerForwarder } from '../../../routing/forward/peer-forwarder.ts'
import type { OutboxLimits } from '../../../routing/forward/peer-queue.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { FaultFreeMesh, MeshTransport } from '../../support/simulated/fault-free-mesh.ts'
import type { SimDisk } from '../../support/simulated/sim-store.ts'
import type { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { LogFields } from '../../../core/ports/logger.ts'
import { Timeline } from '../../../core/timeline.ts'
import { unlimitedCapacity } from '../../../sim/ports/unlimited-capacity.ts'
import { silentLogger } from '../../support/silent-logger.ts'

/** An acceptance that counts unsettled `expect` calls and records the journal sequence to await. */
export class CountedAcceptance implements Acceptance {
  outstanding = 0
  storeSequence = 0
  sendAfter = 0

  expect(): void {
    this.outstanding++
  }

  settle(): void {
    this.outstanding--
  }

  requireCommitted(storeSequence: number): void {
    this.storeSequence = Math.max(this.storeSequence, storeSequence)
  }
}

export function publication(payload: string, qos: QoS, expiresAtMs?: number): Publication {
  return {
    topic: 't',
    payload: Buffer.from(payload),
    qos,
    retain: false,
    properties: undefined,
    expiresAtMs,
    publisher: 'p',
  }
}

interface Placement {
  readonly network: FaultFreeMesh
  readonly clock: VirtualClock
  readonly nodeId: string
  readonly incarnation: number
  /** The disk of an earlier incarnation. */
  readonly disk?: SimDisk
  readonly options?: Partial<OutboxLimits>
  readonly strategy?: SharedStrategy
  /** True to send flush requests through the relays. */
  readonly relays?: boolean
  /** Replaces `interested`, `unknownElsewhere` and `sharedElsewhere`. */
  readonly remote?: RemoteIndex
}

/** One node's forwarding stack, with a subscriber to `#` and a store whose commits a test can delay. */
export class ForwardingNode {
  readonly received: string[] = []
  /** The publisher of each entry in `received`. */
  readonly publishers: string[] = []
  readonly disk: SimDisk
  readonly store: MemoryStore
  readonly writer: JournalWriter
  readonly transport: MeshTransport
  readonly index = new TrieLocalIndex()
  readonly local: LocalRouter
  readonly subscription: LocalSubscription
  readonly forwarder: PeerForwarder
  readonly timeline: Timeline
  readonly router: MeshRouter
  readonly address: PeerAddress
  readonly room = { ...unlimitedCapacity }
  /** If true, each delivery writes to the store, so a forwarded message is accepted only after a commit. */
  isJournaling = false
  /** If true, commits that are not yet scheduled wait for `commit`. */
  isHeld = false
  /** If false, the subscriber is full, so that queue offers are refused. */
  hasRoom = true
  /** Nodes to which everything is forwarded. */
  interested: readonly string[] = []
  /** Nodes whose subscriptions this node does not know yet. */
  readonly unknownElsewhere: string[] = []
  /** Shared subscriptions of other nodes. */
  sharedElsewhere: readonly RemoteGroup[] = []
  readonly shared: SharedGroups
  /** The forwarder's info and warning log entries. */
  readonly logged: {
    readonly level: string
    readonly message: string
    readonly fields: LogFields | undefined
  }[] = []
  readonly #relay: MachineRelay
  readonly #commits: (() => void)[] = []

  constructor({
    network,
    clock,
    nodeId,
    incarnation,
    disk = new Map(),
    options,
    strategy = 'round-robin',
    relays = false,
    remote,
  }: Placement) {
    this.disk = disk
    this.timeline = new Timeline(clock)
    this.transport = network.transport(nodeId)
    const stats = createInterestStats()
    this.#relay = new MachineRelay(
      {
        transport: this.transport,
        clock,
        stats,
        isClusterBusy: () => false,
        cover: () => undefined,
        onAcknowledged: () => {},
      },
      relays,
    )
    this.#relay.start(nodeId, incarnation)
    this.transport.onFrame('interest', (from, bytes) => {
      const frame = decodeInterestFrame(bytes)
      if (frame?.type === 'envelopes')
        for (const envelope of frame.envelopes) this.#relay.receive(from.nodeId, envelope)
    })
    const defer = (task: () => void): void => {
      if (this.isHeld) this.#commits.push(task)
      else clock.defer(task)
    }
    this.store = new MemoryStore({ clock: { defer }, entries: disk })
    this.writer = new JournalWriter(this.store)
    const index = this.index
    this.subscription = {
      filter: '#',
      qos: 1,
      noLocal: false,
      retainAsPublished: false,
      group: undefined,
      subscriptionIdentifiers: [],
      subscriber: {
        clientId: 's',
        isConnected: true,
        canTakeShared: true,
        hasRoomFor: () => this.hasRoom,
        deliver: ({ payload, publisher }) => {
          this.publishers.push(publisher)
          this.received.push(Buffer.from(payload).toString())
          if (this.isJournaling) this.writer.put('delivery', Uint8Array.of(1))
        },
      },
    }
    index.add(this.subscription)
    const random = new SeededRandom(incarnation)
    const tickets = new SharedTickets(strategy, random)
    this.local = new LocalRouter(index, this.writer, new StoreSeenJournal(this.writer), tickets)
    this.forwarder = new PeerForwarder(
      {
        transport: this.transport,
        relay: this.#relay,
        local: this.local,
        secret: 1,
        packets: new PlainPacketDecoder(),
        journal: this.writer,
        outboxJournal: new StoreOutboxJournal(this.writer),
        clock,
        timeline: this.timeline,
        room: this.room,
        diskShare: new DiskShare(clock),
        logger: {
          ...silentLogger,
          info: (message, fields) => void this.logged.push({ level: 'info', message, fields }),
          warn: (message, fields) => void this.logged.push({ level: 'warn', message, fields }),
        },
      },
      { acceptTimeoutMs: 1000, outboxMessagesMax: 10_000, outboxBytesMax: 10_000_000, ...options },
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
    this.router = new MeshRouter(
      this.local,
      remote ?? {
        match: () => this.interested,
        matchParts: () => [],
        matchShared: () => this.sharedElsewhere,
        unknownNodes: this.unknownElsewhere,
      },
      this.forwarder,
      this.shared,
    )
    this.forwarder.onUndelivered((...undelivered) => this.router.redispatch(...undelivered))
    this.router.start(incarnation)
    this.address = { nodeId, incarnation, ...this.transport.self }
    this.transport.start(nodeId, incarnation)
  }

  know(...peers: ForwardingNode[]): void {
    const addresses = peers.map(({ address }) => address)
    this.#relay.setMembers(addresses)
    this.forwarder.setMembers(addresses)
    this.transport.setMembers(addresses)
  }

  /** Commits the writes that `isHeld` has delayed. */
  commit(): void {
    for (const task of this.#commits.splice(0)) task()
  }

  /** Simulates kill -9: writes are lost unless their commit is already scheduled. */
  async kill(): Promise<void> {
    this.isHeld = true
    this.forwarder.stop()
    await this.transport.close()
  }

  /** Number of outbox records on disk. */
  get kept(): number {
    return [...this.disk.keys()].filter(key => key.startsWith('outbox/')).length
  }
}
