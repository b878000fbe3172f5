/**
 * Detects that this node, or another worker of its machine, is cut off from a coordination store that most machines still reach
 * (PROTOCOL 3.14). Its clients are then better served by other nodes, so it fails readiness. The result has no effect on leases or
 * ownership.
 */
import { machineOf, type Member } from '../../core/ports/membership.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface StoreIsolationContext extends Pick<CoordinationContext, 'clock' | 'logger' | 'nodeId'> {
  /** Nodes notice the start and the end of a general outage at different times. This delay covers the difference. */
  readonly delayMs: number
  members(): readonly Member[]
  isRegistered(member: Member): boolean
  readonly peerLeases: { reachesStore(member: Member): boolean }
}

export class StoreIsolation {
  isIsolated = false
  readonly #context: StoreIsolationContext
  /** Monotonic ms since when most machines have reached the store and this one has not. */
  #sinceMs: number | undefined

  constructor(context: StoreIsolationContext) {
    this.#context = context
  }

  /** Call several times per second. */
  check(isOnPeerLeases: boolean): void {
    const { clock, logger, delayMs } = this.#context
    const nowMs = clock.now()
    this.#sinceMs = this.#isMachineIsolated(isOnPeerLeases) ? (this.#sinceMs ?? nowMs) : undefined
    const wasIsolated = this.isIsolated
    this.isIsolated = this.#sinceMs !== undefined && nowMs - this.#sinceMs >= delayMs
    if (this.isIsolated && !wasIsolated)
      logger.warn(
        'this node cannot reach etcd although most machines can, so it fails readiness; check its firewall rules and coordination.etcd.endpoints',
        { event: 'node.isolated-from-etcd' },
      )
  }

  /** A machine counts if all its workers reach the store. A promoted replica is not a machine. */
  #isMachineIsolated(isOnPeerLeases: boolean): boolean {
    const { nodeId, peerLeases } = this.#context
    const members = this.#context.members().filter(({ promotedReplica }) => promotedReplica === undefined)
    // Only a node on peer leases gets current reports from its witnesses. Any other sees whose key has expired.
    const cutOff = members.filter(member =>
      isOnPeerLeases
        ? member.nodeId === nodeId || !peerLeases.reachesStore(member)
        : member.nodeId !== nodeId && !this.#context.isRegistered(member),
    )
    const machine = machineOf(members.find(member => member.nodeId === nodeId) ?? { nodeId })
    const isCutOff = isOnPeerLeases || cutOff.some(member => machineOf(member) === machine)
    return isCutOff && 2 * machineCount(cutOff) < machineCount(members)
  }
}

function machineCount(members: readonly Member[]): number {
  return new Set(members.map(machineOf)).size
}
