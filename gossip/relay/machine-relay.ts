import type { Incarnation, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { ControlRelay, RelayedChannel } from '../../core/ports/control-relay.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { Envelope, RelayedRecord } from '../wire/envelope-codec.ts'
import { RelayOutput } from './relay-output.ts'
import { RelayRoutes, type RelayMember } from './relay-routes.ts'
import type { ExchangeContext } from '../exchange-options.ts'

/** A relay collects records for this long, by destination. A write to a sibling costs half as much as one to another machine. */
export const RELAY_INTERVAL_MS = { machines: 20, siblings: 10 }
/** An unanswered request is then repeated directly. It must be shorter than `GAP_WAIT_MS`, or a lost delta would cause a repair. */
export const RELAY_RETRY_MS = 150

/** True if a busy cluster of this shape relays. `workers` is the mean number per machine, so it may be fractional. */
export function usesRelay(machines: number, workers: number): boolean {
  return machines > 1 && workers >= 1.5 && Math.round(machines * workers) >= limits.relayMembersMin
}

interface RelayComponents extends Pick<ExchangeContext, 'transport' | 'clock' | 'stats'> {
  /** True while the cluster sends too many deltas for gossip. */
  readonly isClusterBusy: () => boolean
  /** Receives a linked peer's call of `acknowledge`, unless a hop has turned it into an `applied` frame. */
  readonly onApplied: (from: PeerAddress, sequence: number) => void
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
  readonly #toSiblings: RelayOutput
  readonly #toMachines: RelayOutput
  readonly #retries = new Set<() => void>()
  #self: PeerAddress | undefined
  #peers: readonly PeerAddress[] = []
  #cachedRoutes: RelayRoutes | undefined

  constructor(components: RelayComponents, isForced = false) {
    this.#components = components
    this.#isForced = isForced
    this.#toSiblings = this.#newOutput(RELAY_INTERVAL_MS.siblings)
    this.#toMachines = this.#newOutput(RELAY_INTERVAL_MS.machines)
    components.transport.addPeerListener({
      onPeerUp: ({ nodeId, incarnation }) => {
        this.#linked.set(nodeId, incarnation)
        this.#cachedRoutes = undefined
      },
      onPeerDown: ({ nodeId, incarnation }) => {
        if (this.#linked.get(nodeId) === incarnation) this.#linked.delete(nodeId)
        this.#toSiblings.discard(nodeId)
        this.#toMachines.discard(nodeId)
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
    this.#toSiblings.flush()
    this.#toMachines.flush()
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

  /** Like `respond`, for the acknowledgement of a relayed delta. Relays merge those of several members. */
  acknowledge(
    { nodeId, incarnation }: Pick<PeerAddress, 'nodeId' | 'incarnation'>,
    sequence: number,
  ): boolean {
    if (!this.#linked.has(nodeId)) return false
    this.#routeAcknowledgement([this.#routes.self], incarnation, sequence)
    return true
  }

  onFrame(channel: RelayedChannel, listener: FrameListener): void {
    this.#listeners.set(channel, listener)
  }

  /** Delivers or passes on a record that arrived on the link to `from`. */
  receive(from: NodeId, record: RelayedRecord): void {
    const { self, byNodeId } = this.#routes
    const sender = byNodeId.get(from)
    if (record.channel === 'applied') {
      const members = record.members
        .map(member => this.#trusted(sender, member))
        .filter(member => member !== undefined)
      if (record.target !== self.address.incarnation)
        return this.#routeAcknowledgement(members, record.target, record.sequence)
      for (const { address, isReachable } of members)
        if (isReachable) this.#components.onApplied(address, record.sequence)
      return
    }
    const origin = this.#trusted(sender, record.origin)
    if (origin === undefined) return
    this.#route(origin, record)
    if (origin.isReachable && record.targets.includes(self.address.incarnation))
      this.#listeners.get(record.channel)?.(origin.address, record.frame)
  }

  /** Returns the member if `sender` may speak for it. A peer on another machine may do so only for the members of that machine. */
  #trusted(sender: RelayMember | undefined, incarnation: Incarnation): RelayMember | undefined {
    const { self, byIncarnation } = this.#routes
    const member = byIncarnation.get(incarnation)
    const isTrusted = sender?.machine === member?.machine || sender?.machine === self.machine
    if (member !== undefined && member !== self && isTrusted) return member
    this.#components.stats.ignored++
    return undefined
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
    const hopTo = (target: Incarnation): RelayMember | undefined => routes.nextHop(origin, target)
    // An envelope on its last hop needs no grouping.
    if (envelope.targets.length === 1) return this.#queue(hopTo(envelope.targets[0] as Incarnation), envelope)
    for (const [hop, targets] of Map.groupBy(envelope.targets, hopTo))
      this.#queue(hop, { ...envelope, targets })
  }

  #routeAcknowledgement(from: readonly RelayMember[], target: Incarnation, sequence: number): void {
    const hop = from[0] && this.#routes.nextHop(from[0], target)
    if (hop === undefined) return
    const members = from.map(({ address }) => address.incarnation)
    this.#outputTo(hop).addAcknowledgement(hop.address.nodeId, {
      channel: 'applied',
      target,
      sequence,
      members,
    })
  }

  #queue(hop: RelayMember | undefined, envelope: Envelope): void {
    if (hop !== undefined) this.#outputTo(hop).addEnvelope(hop.address.nodeId, envelope)
  }

  #outputTo({ machine }: RelayMember): RelayOutput {
    return machine === this.#routes.self.machine ? this.#toSiblings : this.#toMachines
  }

  #newOutput(intervalMs: number): RelayOutput {
    const { transport, clock } = this.#components
    return new RelayOutput(transport, flush => {
      if (this.#routes.isRelay) clock.schedule(intervalMs, flush)
      else clock.defer(flush, 'flush')
    })
  }
}
