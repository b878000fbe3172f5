import { PauseDetector } from '../../../core/pause-detector.ts'
import type { Clock, Timer } from '../../../core/ports/clock.ts'
import { isReplicatedTo, type Member } from '../../../core/ports/membership.ts'
import type { HostedReplica } from '../../../core/ports/replication/store-replication.ts'

/** Silence after which a linked node is suspected; one without a link gets no such grace. Heartbeats normally arrive every second. */
const SILENCE_MS = 1250
const CHECK_INTERVAL_MS = 250
/** This node counts as overloaded for this long after a stall of its event loop. */
const OVERLOAD_MS = 30_000

interface SilentOwnersContext {
  readonly nodeId: string
  readonly clock: Clock
  held(): readonly HostedReplica[]
  isLinked(nodeId: string): boolean
  /** See `PromotedReplicas.isOwnerRunning`. */
  isOwnerRunning(replica: HostedReplica): Promise<boolean>
  members(): readonly Pick<Member, 'nodeId' | 'state' | 'replica'>[]
}

/**
 * Calls `onSuspected` repeatedly while a registered node whose replica is hosted here has no link or misses its heartbeats, so that a
 * failover may follow. A joining node is not suspected. A node that stops cleanly normally deregisters before it would be suspected.
 *
 * Preparing a failover costs seconds of CPU time, so a node that merely stalls, and whose port still accepts connections, is not suspected.
 * An overloaded node suspects only a node without a link.
 */
export function watchSilentOwners(
  context: SilentOwnersContext,
  onSuspected: (replica: HostedReplica) => void,
): Timer {
  const { nodeId, clock } = context
  const pauses = new PauseDetector(clock, CHECK_INTERVAL_MS)
  const isSilent = ({ nodeId: owner, heardMs = Infinity }: HostedReplica): boolean => {
    const isOverdue = clock.now() - heardMs >= SILENCE_MS && pauses.pausedWithin(OVERLOAD_MS) === 0
    if (!isOverdue && context.isLinked(owner)) return false
    const member = context.members().find(other => other.nodeId === owner)
    return member !== undefined && member.state !== 'joining' && isReplicatedTo(member, nodeId)
  }
  let wasSilent = false
  let isProbing = false
  let isCancelled = false
  const suspectUnlessRunning = async (replica: HostedReplica): Promise<void> => {
    isProbing = true
    if (!(await context.isOwnerRunning(replica)) && !isCancelled) onSuspected(replica)
    isProbing = false
  }
  const timer = clock.repeat(CHECK_INTERVAL_MS, () => {
    pauses.tick()
    const silent = context.held().find(isSilent)
    // A linked node must fail two consecutive checks: after a stall of this node, the first one runs before pending heartbeats are read.
    if (silent !== undefined && !isProbing && (wasSilent || !context.isLinked(silent.nodeId)))
      void suspectUnlessRunning(silent)
    wasSilent = silent !== undefined
  })
  return {
    cancel: () => {
      isCancelled = true
      timer.cancel()
    },
  }
}
