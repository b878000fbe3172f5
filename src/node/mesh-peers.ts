/**
 * Tells the transport which members to link with and which only to probe, and reports the joining members that cannot be reached.
 *
 * A pending member (PROTOCOL 2.5) and its peers only probe each other. On a pending member, this class also decides when it has reached
 * the whole cluster and may join it.
 */
import type { Coordinator } from '../../coordination/coordinator.ts'
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import { machineOf, type Member } from '../../core/ports/membership.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { Finding } from '../health/health-report.ts'
import { meshEndpointsOf } from './operator/member-addresses.ts'

interface MeshPeersContext {
  readonly nodeId: NodeId
  readonly clock: Clock
  readonly transport: Pick<PeerTransport, 'setMembers' | 'isUp' | 'isReachable'>
  readonly coordinator: Pick<Coordinator, 'members' | 'pendingMembers' | 'isPending' | 'endPending'>
  readonly leaseTtlMs: number
}

const CHECK_INTERVAL_MS = 25
/** How long a peer may be unreachable without a warning. Other joining members verify their sessions before they open links. */
const PENDING_WARNING_MS = 2000
const JOINING_WARNING_MS = 15_000
/** How long a pending member waits for an unreachable machine that has left. If it joined meanwhile, that machine could not start again. */
const RESTART_WAIT_MS = 120_000
const NAMED_PEERS_MAX = 4

export class MeshPeers {
  readonly #context: MeshPeersContext
  /** The other members, pending ones included. */
  #peers: readonly Member[] = []
  /** When each peer's incarnation was first seen. */
  #seenAtMs = new Map<Incarnation, number>()
  /** While this member is pending: the machines that it has not reached, and when it first and last found that. */
  readonly #unreached = new Map<NodeId, { readonly firstMs: number; readonly lastMs: number }>()
  #check: Timer | undefined

  constructor(context: MeshPeersContext) {
    this.#context = context
  }

  /** Call on every membership change, after routing knows the members. */
  update(): void {
    const { nodeId, clock, transport, coordinator } = this.#context
    const members = coordinator.members.filter(member => member.nodeId !== nodeId)
    this.#peers = [...members, ...coordinator.pendingMembers]
    this.#seenAtMs = new Map(
      this.#peers.map(({ incarnation }) => [incarnation, this.#seenAtMs.get(incarnation) ?? clock.now()]),
    )
    if (!coordinator.isPending) return transport.setMembers(members, coordinator.pendingMembers)
    transport.setMembers([], members)
    this.#check ??= clock.repeat(CHECK_INTERVAL_MS, () => this.#joinIfReached())
  }

  stop(): void {
    this.#check?.cancel()
  }

  /** The peers with neither a link nor a successful probe. Two pending members do not probe each other. */
  get unreachable(): readonly Member[] {
    const { transport, coordinator } = this.#context
    return this.#peers.filter(
      ({ nodeId, isPending }) =>
        !(isPending === true && coordinator.isPending) &&
        !transport.isUp(nodeId) &&
        !transport.isReachable(nodeId),
    )
  }

  /** Says why this member is not linked with the cluster yet, for its readiness check; undefined if nothing is missing. */
  get obstacle(): string | undefined {
    const { unreachable } = this
    if (unreachable.length > 0) return `no link with ${listOf(unreachable)}`
    if (this.#unreached.size === 0) return undefined
    const machines = [...this.#unreached.keys()].join(', ')
    return `waiting up to ${RESTART_WAIT_MS / 1000} s for the return of ${machines}, which this node could not reach`
  }

  /** Reports the missing links at which either end is joining. `linkFindings` reports those between serving nodes. */
  findings(): Finding[] {
    const { nodeId, clock, coordinator } = this.#context
    const self = coordinator.members.find(member => member.nodeId === nodeId)
    const overdue = this.unreachable.filter(peer => {
      const waitedMs = clock.now() - (this.#seenAtMs.get(peer.incarnation) ?? Infinity)
      if (peer.isPending === true || coordinator.isPending) return waitedMs >= PENDING_WARNING_MS
      return (peer.state === 'joining' || self?.state === 'joining') && waitedMs >= JOINING_WARNING_MS
    })
    if (overdue.length === 0) return []
    const blocked = self?.state === 'joining' ? 'this node' : 'that node'
    const detail = `no mesh link to ${listOf(overdue)}, so ${blocked} cannot join; allow the mesh ports in the firewall, and check mesh.host and mesh.announce`
    return [{ kind: 'link-down', detail }]
  }

  #joinIfReached(): void {
    const { clock, coordinator, leaseTtlMs } = this.#context
    const nowMs = clock.now()
    const unreachable = new Set(this.unreachable.map(machineOf))
    for (const machine of unreachable)
      this.#unreached.set(machine, { firstMs: this.#unreached.get(machine)?.firstMs ?? nowMs, lastMs: nowMs })
    for (const [machine, { firstMs, lastMs }] of this.#unreached) {
      if (unreachable.has(machine)) continue
      const isReached = coordinator.members.some(member => machineOf(member) === machine)
      // A crashed member stays registered for about one lease TTL, and is not worth waiting for.
      const wasRunning = lastMs - firstMs > 1.5 * leaseTtlMs
      if (isReached || !wasRunning || nowMs - lastMs > RESTART_WAIT_MS) this.#unreached.delete(machine)
    }
    if (this.#unreached.size > 0) return
    this.stop()
    void coordinator.endPending()
  }
}

function listOf(members: readonly Member[]): string {
  const named = members
    .slice(0, NAMED_PEERS_MAX)
    .map(member => `${member.nodeId} (${meshEndpointsOf(member).join(', ')})`)
  const more = members.length - named.length
  return [...named, ...(more > 0 ? [`${more} more`] : [])].join(', ')
}
