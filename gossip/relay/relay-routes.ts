import type { Incarnation, NodeId } from '../../core/ids.ts'
import { areSiblings, type PeerAddress } from '../../core/ports/peer-transport.ts'

interface Machine {
  readonly addresses: readonly string[]
  readonly reachable: RelayMember[]
  relay: RelayMember | undefined
}

export interface RelayMember {
  readonly address: PeerAddress
  readonly machine: Machine
  /** True for this member, and for a peer that is linked to it and supports relaying. */
  readonly isReachable: boolean
}

/** Spares the first worker, which has other duties for its machine. Of the rest, the oldest is the most likely to have all its links. */
function chooseRelay(workers: readonly RelayMember[]): RelayMember | undefined {
  const [first, ...others] = workers.toSorted((a, b) => (a.address.nodeId < b.address.nodeId ? -1 : 1))
  return others.sort((a, b) => a.address.incarnation - b.address.incarnation)[0] ?? first
}

/** One member's view of the machines and their relays. Views may differ, because any worker passes on the envelopes that it receives. */
export class RelayRoutes {
  readonly self: RelayMember
  readonly machines: Machine[] = []
  readonly byIncarnation = new Map<Incarnation, RelayMember>()
  readonly byNodeId = new Map<NodeId, RelayMember>()

  constructor(self: PeerAddress, peers: readonly PeerAddress[], isReachable: (peer: PeerAddress) => boolean) {
    this.self = this.#add(self, true)
    for (const peer of peers) this.#add(peer, isReachable(peer))
    for (const machine of this.machines) machine.relay = chooseRelay(machine.reachable)
  }

  get isRelay(): boolean {
    return this.self.machine.relay === this.self
  }

  /**
   * Returns the peer that gets a record next, if any. Only the origin's machine sends to other machines, so no path has a loop. With
   * `isDirect`, this member sends its own records for another machine to that machine's relay.
   */
  nextHop(origin: RelayMember, incarnation: Incarnation, isDirect = false): RelayMember | undefined {
    const { machine } = this.self
    const target = this.byIncarnation.get(incarnation)
    if (target === undefined || target === this.self) return undefined
    if (origin === this.self && !this.isRelay && (!isDirect || target.machine === machine))
      return machine.relay
    if (target.machine === machine) return target.isReachable ? target : undefined
    return origin.machine === machine ? target.machine.relay : undefined
  }

  #add(address: PeerAddress, isReachable: boolean): RelayMember {
    let machine = this.machines.find(known => areSiblings(known, address))
    if (machine === undefined) {
      machine = { addresses: address.addresses, reachable: [], relay: undefined }
      this.machines.push(machine)
    }
    const member = { address, machine, isReachable }
    if (isReachable) machine.reachable.push(member)
    this.byIncarnation.set(address.incarnation, member)
    this.byNodeId.set(address.nodeId, member)
    return member
  }
}
