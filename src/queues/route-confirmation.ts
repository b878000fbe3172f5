/**
 * Tells a starting node when the linked members have applied each other's routes. Only the owner of a partition learns which members route
 * to it, and any member may be an owner, so each is asked to wait for its own route barrier (coordination/WIRE.md).
 */
import type { Coordinator } from '../../coordination/coordinator.ts'
import type { NodeId } from '../../core/ids.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { RouteBarrier } from '../../core/ports/routing.ts'

const BARRIER_TIMEOUT_MS = 5000

interface RouteConfirmationPorts {
  readonly coordinator: Pick<Coordinator, 'channel' | 'members'>
  readonly transport: Pick<PeerTransport, 'isUp'>
  readonly barrier: Pick<RouteBarrier, 'whenApplied'>
}

export class RouteConfirmation {
  readonly #ports: RouteConfirmationPorts
  /** The members that have not confirmed; undefined until they are asked. */
  #awaited: Set<NodeId> | undefined
  #areOwnRoutesApplied = false

  constructor(ports: RouteConfirmationPorts) {
    const { channel } = ports.coordinator
    this.#ports = ports
    channel.onType('confirm-routes', ({ nodeId }) => {
      this.#whenApplied(() => channel.send(nodeId, { type: 'routes-confirmed' }))
      return true
    })
    channel.onType('routes-confirmed', ({ nodeId }) => {
      this.#awaited?.delete(nodeId)
      return true
    })
  }

  /** Returns true once the routes that existed at the first call are applied. That may never happen, so the caller needs a timeout. */
  poll(): boolean {
    this.#awaited ??= this.#ask()
    return this.#areOwnRoutesApplied && ![...this.#awaited].some(nodeId => this.#ports.transport.isUp(nodeId))
  }

  #ask(): Set<NodeId> {
    const { coordinator, transport } = this.#ports
    this.#whenApplied(() => (this.#areOwnRoutesApplied = true))
    const members = coordinator.members.map(({ nodeId }) => nodeId)
    const linked = members.filter(nodeId => transport.isUp(nodeId))
    for (const nodeId of linked) coordinator.channel.send(nodeId, { type: 'confirm-routes' })
    return new Set(linked)
  }

  #whenApplied(done: () => void): void {
    this.#ports.barrier.whenApplied('settled', BARRIER_TIMEOUT_MS, isApplied => {
      if (isApplied) done()
    })
  }
}
