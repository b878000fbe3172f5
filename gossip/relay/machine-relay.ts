import type { ByteWriter } from '../../core/byte-writer.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { ControlRelay, RelayedChannel } from '../../core/ports/control-relay.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { InterestStats } from '../interest-stats.ts'
import { writeEnvelope, type Envelope } from '../wire/envelope-codec.ts'
import { beginEnvelopes } from '../wire/interest-frame-codec.ts'
import { RelayRoutes, type RelayMember } from './relay-routes.ts'

/** A relay collects envelopes for this long. A request and its response wait at most four times. */
export const RELAY_INTERVAL_MS = 20
/** An unanswered request is then repeated directly. It must be shorter than `GAP_WAIT_MS`, or a lost delta would cause a repair. */
export const RELAY_RETRY_MS = 150
/** A frame of this size is sent without waiting for the interval. */
const FRAME_BYTES = 56 * 1024
/** Envelopes for a link with this much queued are dropped, which leaves space for the link's own frames. */
const QUEUED_BYTES_MAX = 1024 * 1024

/** True if a busy cluster of this shape relays. `workers` is the mean number per machine, so it may be fractional. */
export function usesRelay(machines: number, workers: number): boolean {
  return machines > 1 && workers >= 1.5 && Math.round(machines * workers) >= limits.relayMembersMin
}

interface RelayComponents {
  readonly transport: PeerTransport
  readonly clock: Clock
  readonly stats: InterestStats
  /** True while the cluster sends too many deltas for gossip. */
  readonly isClusterBusy: () => boolean
}

type FrameListener = Parameters<ControlRelay['onFrame']>[1]

/**
 * Implements `ControlRelay`: a frame travels from its origin to the relay of that machine, to the relay of the target's machine, and to
 * the target. A relay neither acknowledges nor retransmits, so it can be replaced at any time.
 */
export class MachineRelay implements ControlRelay {
  readonly #components: RelayComponents
  readonly #isForced: boolean
  readonly #listeners = new Map<RelayedChannel, FrameListener>()
  readonly #linked = new Map<NodeId, Incarnation>()
  /** The unsent frame for each next hop. */
  readonly #pending = new Map<NodeId, ByteWriter>()
  readonly #retries = new Set<() => void>()
  #self: PeerAddress | undefined
  #peers: readonly PeerAddress[] = []
  #cachedRoutes: RelayRoutes | undefined
  #isFlushDue = false

  constructor(components: RelayComponents, isForced = false) {
    this.#components = components
    this.#isForced = isForced
    const { transport } = components
    transport.addPeerListener({
      onPeerUp: ({ nodeId, incarnation }) => {
        this.#linked.set(nodeId, incarnation)
        this.#cachedRoutes = undefined
      },
      onPeerDown: ({ nodeId, incarnation }) => {
        if (this.#linked.get(nodeId) === incarnation) this.#linked.delete(nodeId)
        this.#pending.delete(nodeId)
        this.#cachedRoutes = undefined
      },
    })
  }

  start(nodeId: NodeId, incarnation: Incarnation): void {
    this.#self = { ...this.#components.transport.self, nodeId, incarnation }
  }

  setMembers(peers: readonly PeerAddress[]): void {
    this.#peers = peers
    this.#cachedRoutes = undefined
  }

  /** Repeats the unanswered requests directly, so that the peers have this member's last deltas before its links close. */
  stop(): void {
    this.#flush()
    for (const retry of this.#retries) retry()
    this.#retries.clear()
  }

  /** True if this member relays its own requests. It always passes on and answers those of others. */
  get isActive(): boolean {
    if (this.#self === undefined) return false
    if (this.#isForced) return true
    if (!this.#components.isClusterBusy()) return false
    const { machines, byNodeId } = this.#routes
    return usesRelay(machines.length, byNodeId.size / machines.length)
  }

  reaches(nodeId: NodeId): boolean {
    return this.#linked.has(nodeId) && this.isActive
  }

  request(nodeIds: readonly NodeId[], channel: RelayedChannel, frame: Uint8Array, retry: () => void): void {
    if (nodeIds.length === 0) return
    const { clock } = this.#components
    this.#send(nodeIds, channel, frame)
    this.#retries.add(retry)
    clock.schedule(RELAY_RETRY_MS, () => {
      // After a pause of this process, the responses may be waiting in its sockets.
      clock.defer(() => {
        if (this.#retries.delete(retry)) retry()
      })
    })
  }

  respond(nodeId: NodeId, channel: RelayedChannel, frame: Uint8Array): boolean {
    if (!this.#linked.has(nodeId)) return false
    this.#send([nodeId], channel, frame)
    return true
  }

  onFrame(channel: RelayedChannel, listener: FrameListener): void {
    this.#listeners.set(channel, listener)
  }

  /** Delivers or passes on an envelope. A peer on another machine is trusted only with the frames of that machine. */
  receive(from: NodeId, envelope: Envelope): void {
    const { self, byNodeId, byIncarnation } = this.#routes
    const origin = byIncarnation.get(envelope.origin)
    const machine = byNodeId.get(from)?.machine
    if (origin === undefined || origin === self || (machine !== origin.machine && machine !== self.machine)) {
      this.#components.stats.ignored++
      return
    }
    this.#route(origin, envelope)
    if (origin.isReachable && envelope.targets.includes(self.address.incarnation))
      this.#listeners.get(envelope.channel)?.(origin.address, envelope.frame)
  }

  get #routes(): RelayRoutes {
    if (this.#self === undefined) throw new Error('the relay was not started')
    return (this.#cachedRoutes ??= new RelayRoutes(
      this.#self,
      this.#peers,
      ({ nodeId, incarnation }) => this.#linked.get(nodeId) === incarnation,
    ))
  }

  #send(nodeIds: readonly NodeId[], channel: RelayedChannel, frame: Uint8Array): void {
    const { self } = this.#routes
    const targets = nodeIds.map(nodeId => this.#linked.get(nodeId)).filter(target => target !== undefined)
    this.#route(self, { channel, origin: self.address.incarnation, targets, frame })
  }

  /** Queues the envelope once per next hop, with the targets behind that hop. */
  #route(origin: RelayMember, envelope: Envelope): void {
    const routes = this.#routes
    const hopTo = (incarnation: Incarnation): RelayMember | undefined => {
      const target = routes.byIncarnation.get(incarnation)
      return target === undefined || target === routes.self ? undefined : routes.nextHop(origin, target)
    }
    // Most envelopes are responses, which need no grouping.
    if (envelope.targets.length === 1) return this.#queue(hopTo(envelope.targets[0] as Incarnation), envelope)
    for (const [hop, targets] of Map.groupBy(envelope.targets, hopTo))
      this.#queue(hop, { ...envelope, targets })
  }

  #queue(hop: RelayMember | undefined, envelope: Envelope): void {
    if (hop === undefined) return
    const { nodeId } = hop.address
    let writer = this.#pending.get(nodeId)
    if (writer === undefined) this.#pending.set(nodeId, (writer = beginEnvelopes()))
    writeEnvelope(writer, envelope)
    if (writer.length >= FRAME_BYTES) this.#write(nodeId, writer)
    if (this.#isFlushDue) return
    this.#isFlushDue = true
    const { clock } = this.#components
    if (this.#routes.isRelay) clock.schedule(RELAY_INTERVAL_MS, () => this.#flush())
    else clock.defer(() => this.#flush(), 'flush')
  }

  #flush(): void {
    this.#isFlushDue = false
    for (const [nodeId, writer] of this.#pending) this.#write(nodeId, writer)
  }

  #write(nodeId: NodeId, writer: ByteWriter): void {
    this.#pending.delete(nodeId)
    this.#components.transport.send(nodeId, 'interest', writer.bytes(), QUEUED_BYTES_MAX)
  }
}
