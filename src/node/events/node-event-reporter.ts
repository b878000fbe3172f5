import type { NodeId } from '../../../core/ids.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import { configuredIdOf, machineOf, type Member } from '../../../core/ports/membership.ts'
import type { NodeEvents } from '../../../core/ports/operator/node-events.ts'

interface ReporterContext {
  readonly nodeId: NodeId
  /** The node's configured id, if `nodeId` has a failover suffix that operators should not see. */
  readonly configuredId?: NodeId | undefined
  readonly clock: Pick<Clock, 'now'>
  readonly events: Pick<NodeEvents, 'nodeChanged'> | undefined
  /** How often members renew their leases. */
  readonly renewIntervalMs: number
  isLinked(nodeId: NodeId): boolean
  /** False while this member is suspended, when its member list may be stale. */
  isActive(): boolean
}

/** A departure that another member is expected to report. */
interface Delegation {
  readonly reporter: NodeId
  readonly atMs: number
}

/** Covers the delay with which etcd notices an expired lease: it checks twice per second. */
const EXPIRY_JITTER_MS = 1000

/**
 * Decides when this member sends `node.joined` and `node.left`. A node reports its own arrival. Every member sees a departure and picks
 * the reporter by the same rule, among the members that it can reach. Promoted replicas and additional workers are members but not nodes,
 * so their arrivals and departures are not reported.
 */
export class NodeEventReporter {
  readonly #context: ReporterContext
  #members: readonly Member[] = []
  /** Nodes whose departure has yet to be reported. They accumulate while this member is suspended. */
  readonly #deferred = new Set<NodeId>()
  readonly #delegated = new Map<NodeId, Delegation>()
  #hasJoined = false

  constructor(context: ReporterContext) {
    this.#context = context
  }

  /** Emits `node.joined` if this member represents a node. Called when it starts to serve clients. */
  joined(): void {
    const { nodeId, configuredId = nodeId, events } = this.#context
    this.#hasJoined = this.#members.some(member => member.nodeId === nodeId && isNode(member, this.#members))
    if (this.#hasJoined) events?.nodeChanged('node.joined', configuredId)
  }

  /** Called when a suspension ends. `hasReregistered`: this node had to register again, so the others may have reported it as left. */
  resumed(hasReregistered: boolean): void {
    if (hasReregistered && this.#hasJoined) this.joined()
    this.#reportDeferred()
  }

  /** Called at shutdown. The last node of a cluster reports its own departure. */
  leaving(): void {
    const { nodeId, configuredId = nodeId, events } = this.#context
    if (this.#hasJoined && this.#candidates(configuredId).length === 0)
      events?.nodeChanged('node.left', configuredId)
  }

  /** Reports the nodes that have left. `members` is sorted by node id and includes this member. */
  membersChanged(members: readonly Member[]): void {
    const { clock, renewIntervalMs } = this.#context
    const before = this.#members
    this.#members = members
    const live = new Map(members.map(({ nodeId, incarnation }) => [nodeId, incarnation]))
    const gone = before.filter(({ nodeId, incarnation }) => live.get(nodeId) !== incarnation)
    // If members with the same lease TTL fail together, their leases expire at most one renewal interval apart. A reporter that leaves
    // that soon after it was chosen may never have sent the event, so choose another.
    for (const [nodeId, { reporter, atMs }] of this.#delegated) {
      const isRecent = clock.now() - atMs <= renewIntervalMs + EXPIRY_JITTER_MS
      const hasFailed = gone.some(member => member.nodeId === reporter && member.state !== 'draining')
      if (!isRecent || hasFailed) this.#delegated.delete(nodeId)
      if (isRecent && hasFailed) this.#deferred.add(nodeId)
    }
    for (const member of gone) if (isNode(member, before)) this.#deferred.add(configuredIdOf(member))
    this.#reportDeferred()
  }

  #reportDeferred(): void {
    if (this.#deferred.size === 0 || !this.#context.isActive()) return
    for (const nodeId of this.#deferred) this.#reportDeparture(nodeId)
    this.#deferred.clear()
  }

  #reportDeparture(departed: NodeId): void {
    const { nodeId: self, clock, events } = this.#context
    // The node is back and has sent `node.joined`, which must remain its last event.
    if (this.#members.some(member => configuredIdOf(member) === departed && member.state === 'ready')) return
    const reachable = this.#candidates(departed).filter(
      ({ nodeId }) => nodeId === self || this.#context.isLinked(nodeId),
    )
    // Prefer a reporter that is not draining, since a draining member may stop at any moment.
    const reporter = (reachable.find(({ state }) => state !== 'draining') ?? reachable[0])?.nodeId
    if (reporter === self) events?.nodeChanged('node.left', departed)
    else if (reporter !== undefined) this.#delegated.set(departed, { reporter, atMs: clock.now() })
  }

  /** Returns the members that can report the departure of `subject`: not its own workers, and no promoted replicas. */
  #candidates(subject: NodeId): readonly Member[] {
    return this.#members.filter(
      member => member.promotedReplica === undefined && machineOf(member) !== subject,
    )
  }
}

function isNode(candidate: Member, members: readonly Member[]): boolean {
  const { machine, promotedReplica } = candidate
  const nodeId = configuredIdOf(candidate)
  if (promotedReplica !== undefined) return false
  if (machine === undefined) return true
  // A worker that is being retired registers as a machine of its own, named `<node>.w<number>`, and must not count as a node.
  const parent = /^(.+)\.w\d+$/.exec(nodeId)?.[1]
  return machine === nodeId && !members.some(member => parent !== undefined && member.machine === parent)
}
