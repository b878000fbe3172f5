import { limits } from '../../core/limits.ts'
import type { Gossip, GossipListener } from '../../core/ports/gossip.ts'
import type { Random } from '../../core/ports/random.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'
import type { NetworkConditions, Site } from './network-conditions.ts'
import type { ProcessClock } from './process-clock.ts'

/** Gossip faults. `lost` is the probability that a transmission is dropped, `doubled` that a receiver is sent a message twice. */
export interface GossipFaultRates {
  readonly lost: number
  readonly doubled: number
  /** Mean of an exponentially distributed delay added to the network's. It causes reordering. */
  readonly delayMs: number
}

/**
 * A broadcast weaker than gossipsub. Messages are not relayed, so a partition loses them permanently. Each receiver
 * independently may miss a message or get it twice, late or out of order.
 */
export class GossipNetwork {
  readonly #clock: VirtualClock
  readonly #conditions: NetworkConditions
  readonly #random: Random
  faultRates: GossipFaultRates
  readonly #members = new Set<GossipMember>()

  constructor(
    clock: VirtualClock,
    conditions: NetworkConditions,
    random: Random,
    faultRates: GossipFaultRates,
  ) {
    this.#clock = clock
    this.#conditions = conditions
    this.#random = random
    this.faultRates = faultRates
  }

  /** Adds a member. `peerId` is the peer id of its transport, which receivers see as the sender. */
  member(site: Site, peerId: string, clock: ProcessClock): GossipMember {
    const member = new GossipMember(site, peerId, clock, message => this.#broadcast(member, message))
    this.#members.add(member)
    return member
  }

  leave(member: GossipMember): void {
    member.isClosed = true
    this.#members.delete(member)
  }

  #broadcast(from: GossipMember, message: Uint8Array): void {
    for (const member of this.#members) {
      if (member === from) continue
      this.#send(from, member, message)
      if (this.#random.fraction() < this.faultRates.doubled) this.#send(from, member, message)
    }
  }

  #send(from: GossipMember, to: GossipMember, message: Uint8Array): void {
    const { lost, delayMs } = this.faultRates
    if (this.#random.fraction() < lost || this.#conditions.isBlocked(from.site, to.site)) return
    const late = -Math.log(1 - this.#random.fraction()) * delayMs
    this.#clock.schedule(this.#conditions.delayMs(from.site, to.site, message.length) + late, () => {
      if (this.#members.has(to)) to.deliver(message, from.peerId)
    })
  }
}

export class GossipMember implements Gossip {
  readonly site: Site
  readonly peerId: string
  /** True once the member no longer publishes or receives. */
  isClosed = false
  readonly #clock: ProcessClock
  readonly #broadcast: (message: Uint8Array) => void
  #listener: GossipListener | undefined

  constructor(site: Site, peerId: string, clock: ProcessClock, spread: (message: Uint8Array) => void) {
    this.site = site
    this.peerId = peerId
    this.#clock = clock
    this.#broadcast = spread
  }

  publish(message: Uint8Array): boolean {
    if (this.isClosed || message.length > limits.gossipMessageBytesMax) return false
    this.#broadcast(new Uint8Array(message))
    return true
  }

  onMessage(listener: GossipListener): void {
    this.#listener = listener
  }

  deliver(message: Uint8Array, from: string): void {
    this.#clock.deliver(() => {
      const copy = new Uint8Array(message)
      this.#listener?.(copy, from)
      copy.fill(0) // the buffer is valid only during the call
    })
  }
}
