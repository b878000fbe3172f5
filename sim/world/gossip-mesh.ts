/**
 * A model of gossipsub. Each member pushes new messages to its neighbours in a random mesh. Once per heartbeat it
 * advertises recent message ids (IHAVE) to some other members, which request the ones they missed (IWANT).
 *
 * The model has the cost of gossipsub but weaker guarantees: a transmission that is lost or blocked is not retried,
 * transmissions on one link can be reordered, and a few are always dropped. Not modelled: peer scores, backoff,
 * IDONTWANT (for messages of 512 B or more) and mesh control messages.
 * Invariant: a member passes each message to its listener at most once, and never a message that it published itself.
 */
import { limits } from '../../core/limits.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Gossip, GossipListener } from '../../core/ports/gossip.ts'
import type { Random } from '../../core/ports/random.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'
import type { CoreClock } from './cpu-core.ts'
import type { NetworkConditions } from './network-conditions.ts'

/** Fraction of transmissions dropped even on a lossless network. */
const LOST_SHARE = 0.001
/** Heartbeats for which a message is advertised. */
const HISTORY_ADVERTISED = 3
/** Heartbeats for which a message stays available to requests. */
const HISTORY_CACHED = 5
/** Wire overhead of one message: its frame, topic and fields. */
const ENVELOPE_BYTES = 60
const MESSAGE_ID_BYTES = 22

export interface GossipMeshOptions {
  /** Target neighbour count (gossipsub's D). A member grafts below floor(2D/3) neighbours and prunes above 1.5 D. */
  readonly degree: number
  /** Maximum number of non-neighbours to which a member advertises on each heartbeat (gossipsub's Dlazy). */
  readonly lazy: number
  readonly heartbeatMs: number
  /** True if a publisher sends its own messages to every connected member; false if to its neighbours, topped up to `degree`. */
  readonly isFlooding: boolean
  /** Fraction of transmissions that the network drops, in addition to `LOST_SHARE`. */
  readonly lossShare: number
  readonly sendMs: number
  readonly receiveMs: number
  /** Extra CPU time at the receiver for a message it has not seen before. */
  readonly handleMs: number
  /** Returns a random latency for one transmission, in ms, added to the network delay and the CPU time. */
  readonly overheadMs: () => number
  readonly isLinked: (a: NodeId, b: NodeId) => boolean
}

/** The network model for gossip. `delayMs` counts from now, so it should include the CPU time of the sender's running task. */
export type GossipConditions = Pick<NetworkConditions, 'isBlocked' | 'delayMs'>

export interface GossipMeshTraffic {
  /** Message transmissions, including requested ones. */
  copies: number
  /** Transmissions that reached a member that already had the message. */
  duplicates: number
  /** Advertisements (IHAVE) sent. */
  told: number
  /** Requests (IWANT) sent. */
  asked: number
  bytes: number
}

interface Message {
  readonly number: number
  /** The publisher's peer id. */
  readonly publisher: string
  readonly payload: Uint8Array
}

export class GossipMesh {
  readonly traffic: GossipMeshTraffic = { copies: 0, duplicates: 0, told: 0, asked: 0, bytes: 0 }
  readonly options: GossipMeshOptions
  readonly #clock: VirtualClock
  readonly #conditions: GossipConditions
  readonly #random: Random
  readonly #members: GossipMeshMember[] = []
  #messages = 0

  constructor(clock: VirtualClock, conditions: GossipConditions, random: Random, options: GossipMeshOptions) {
    this.#clock = clock
    this.#conditions = conditions
    this.#random = random
    this.options = options
  }

  /** Adds a member. Its heartbeat starts at a random phase of the interval. */
  member(nodeId: NodeId, peerId: string, clock: CoreClock): GossipMeshMember {
    const member = new GossipMeshMember(nodeId, peerId, clock, this)
    this.#members.push(member)
    const { heartbeatMs } = this.options
    clock.schedule(this.#random.fraction() * heartbeatMs, () => {
      member.heartbeat()
      clock.repeat(heartbeatMs, () => member.heartbeat())
    })
    return member
  }

  message(publisher: string, payload: Uint8Array): Message {
    return { number: ++this.#messages, publisher, payload: new Uint8Array(payload) }
  }

  /** Returns the members connected to `member`. */
  reachableFrom(member: GossipMeshMember): GossipMeshMember[] {
    const { isLinked } = this.options
    return this.#members.filter(other => other !== member && isLinked(member.nodeId, other.nodeId))
  }

  /** Returns `count` random members, or all of them if there are fewer. */
  sample(members: readonly GossipMeshMember[], count: number): GossipMeshMember[] {
    const left = [...members]
    const taken: GossipMeshMember[] = []
    while (taken.length < count && left.length > 0) {
      const [one] = left.splice(this.#random.uint32() % left.length, 1)
      if (one !== undefined) taken.push(one)
    }
    return taken
  }

  /** Sends one RPC. Charges CPU time to the sender, and to the receiver if the RPC arrives. */
  send(from: GossipMeshMember, to: GossipMeshMember, bytes: number, arrived: () => void): void {
    const { sendMs, receiveMs, lossShare, overheadMs } = this.options
    from.clock.core.spend(sendMs)
    this.traffic.bytes += bytes
    if (this.#random.fraction() < LOST_SHARE || this.#random.fraction() < lossShare) return
    if (this.#conditions.isBlocked(from.nodeId, to.nodeId)) return
    const delayMs = this.#conditions.delayMs(from.nodeId, to.nodeId, bytes) + overheadMs()
    this.#clock.schedule(delayMs, () => {
      if (this.#conditions.isBlocked(from.nodeId, to.nodeId)) return
      to.clock.core.run(receiveMs, arrived)
    })
  }
}

export class GossipMeshMember implements Gossip {
  readonly nodeId: NodeId
  readonly peerId: string
  readonly clock: CoreClock
  readonly neighbours = new Set<GossipMeshMember>()
  readonly #mesh: GossipMesh
  readonly #seen = new Set<number>()
  /** Recent messages, in one map per heartbeat interval, newest first. */
  #history = [new Map<number, Message>()]
  #listener: GossipListener | undefined

  constructor(nodeId: NodeId, peerId: string, clock: CoreClock, mesh: GossipMesh) {
    this.nodeId = nodeId
    this.peerId = peerId
    this.clock = clock
    this.#mesh = mesh
  }

  publish(payload: Uint8Array): boolean {
    if (payload.length > limits.gossipMessageBytesMax) return false
    const message = this.#mesh.message(this.peerId, payload)
    this.#remember(message)
    const { isFlooding, degree } = this.#mesh.options
    const reachable = this.#mesh.reachableFrom(this)
    if (isFlooding) for (const member of reachable) this.#push(member, message)
    else {
      const others = reachable.filter(member => !this.neighbours.has(member))
      const missing = Math.max(0, degree - this.neighbours.size)
      for (const member of [...this.neighbours, ...this.#mesh.sample(others, missing)])
        this.#push(member, message)
    }
    return true
  }

  onMessage(listener: GossipListener): void {
    this.#listener = listener
  }

  /** Repairs the mesh, advertises recent messages to some non-neighbours and expires old history. */
  heartbeat(): void {
    const { degree, lazy } = this.#mesh.options
    const reachable = this.#mesh.reachableFrom(this)
    const connected = new Set(reachable)
    for (const member of [...this.neighbours]) if (!connected.has(member)) this.#prune(member)
    const others = reachable.filter(member => !this.neighbours.has(member))
    if (this.neighbours.size < Math.floor((degree * 2) / 3)) {
      for (const member of this.#mesh.sample(others, degree - this.neighbours.size)) this.#graft(member)
    } else if (this.neighbours.size > degree * 1.5) {
      const surplus = this.#mesh.sample([...this.neighbours], this.neighbours.size - degree)
      for (const member of surplus) this.#prune(member)
    }
    const recent = this.#history.slice(0, HISTORY_ADVERTISED).flatMap(window => [...window.keys()])
    if (recent.length > 0) {
      for (const member of this.#mesh.sample(others, lazy))
        if (!this.neighbours.has(member)) this.#advertise(member, recent)
    }
    this.#history = [new Map<number, Message>(), ...this.#history].slice(0, HISTORY_CACHED)
  }

  #graft(member: GossipMeshMember): void {
    this.neighbours.add(member)
    member.neighbours.add(this)
  }

  #prune(member: GossipMeshMember): void {
    this.neighbours.delete(member)
    member.neighbours.delete(this)
  }

  #push(to: GossipMeshMember, message: Message): void {
    this.#mesh.traffic.copies++
    this.#mesh.send(this, to, ENVELOPE_BYTES + message.payload.length, () => to.#receive(this, message))
  }

  #receive(from: GossipMeshMember, message: Message): void {
    if (this.#seen.has(message.number)) {
      this.#mesh.traffic.duplicates++
      return
    }
    this.#remember(message)
    this.clock.core.spend(this.#mesh.options.handleMs)
    this.#listener?.(new Uint8Array(message.payload), message.publisher)
    for (const member of this.neighbours) if (member !== from) this.#push(member, message)
  }

  #advertise(to: GossipMeshMember, numbers: readonly number[]): void {
    this.#mesh.traffic.told++
    this.#mesh.send(this, to, ENVELOPE_BYTES + numbers.length * MESSAGE_ID_BYTES, () => {
      const missing = numbers.filter(number => !to.#seen.has(number))
      if (missing.length > 0) to.#request(this, missing)
    })
  }

  #request(from: GossipMeshMember, numbers: readonly number[]): void {
    this.#mesh.traffic.asked++
    this.#mesh.send(this, from, ENVELOPE_BYTES + numbers.length * MESSAGE_ID_BYTES, () => {
      for (const number of numbers) {
        const message = from.#history.find(window => window.has(number))?.get(number)
        if (message !== undefined) from.#push(this, message)
      }
    })
  }

  #remember(message: Message): void {
    this.#seen.add(message.number)
    this.#history[0]?.set(message.number, message)
  }
}
