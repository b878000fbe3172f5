/**
 * Admits the gossip and the interest frames of other members.
 *
 * Only the current incarnations of current members are trusted. A malformed frame, a protocol violation or exceeding a rate limit closes
 * the sender's link.
 */
import type { NodeId } from '../core/ids.ts'
import type { PeerAddress } from '../core/ports/peer-transport.ts'
import type { ExchangeContext } from './exchange-options.ts'
import type { MemberInterest } from './member-interest.ts'
import type { DeltaPath } from './remote-interest.ts'
import { decodeDelta, type InterestDelta } from './wire/delta-codec.ts'
import { decodeInterestFrame, type InterestFrame } from './wire/interest-frame-codec.ts'

interface InputComponents extends Pick<ExchangeContext, 'transport' | 'stats'> {
  readonly members: ReadonlyMap<NodeId, MemberInterest>
  readonly isStarted: () => boolean
  readonly onDelta: (member: MemberInterest, delta: InterestDelta, via: DeltaPath) => void
  /** Handles any other frame. Returns the protocol violation, if any. */
  readonly onFrame: (member: MemberInterest, frame: OtherFrame, via: DeltaPath) => string | undefined
}

export type OtherFrame = Exclude<InterestFrame, { type: 'delta' }>

export class InterestInput {
  readonly #components: InputComponents
  #nodeIds = new Map<string, NodeId>()

  constructor(components: InputComponents) {
    this.#components = components
  }

  setMembers(members: readonly PeerAddress[]): void {
    this.#nodeIds = new Map(members.map(({ nodeId, peerId }) => [peerId, nodeId]))
  }

  /** Handles gossip signed, not merely relayed, by the peer id `from`. A signer may announce only its own interest. */
  onGossip(message: Uint8Array, from: string): void {
    const { members, stats, onDelta } = this.#components
    const member = members.get(this.#nodeIds.get(from) ?? '')
    if (member === undefined) {
      stats.ignored++
      return
    }
    const { nodeId, incarnation } = member.remote.peer
    if (!member.deltas.take(1)) return this.#flooded(nodeId, 'gossip messages')
    const delta = decodeDelta(message)
    if (delta?.nodeId !== nodeId) {
      const what = delta === undefined ? 'malformed gossip' : `gossip that claims to be from ${delta.nodeId}`
      return this.#rejected(nodeId, what)
    }
    if (delta.incarnation === incarnation) onDelta(member, delta, 'gossip')
    else stats.ignored++
  }

  onFrame(from: PeerAddress, bytes: Uint8Array, via: DeltaPath): void {
    const { members, stats, isStarted } = this.#components
    const member = members.get(from.nodeId)
    if (!isStarted() || member?.remote.peer.incarnation !== from.incarnation) {
      stats.ignored++
      return
    }
    if (!member.frames.take(bytes.length)) return this.#flooded(from.nodeId, 'interest frames')
    const frame = decodeInterestFrame(bytes)
    const isPull = frame?.type === 'pull' || (frame?.type === 'about' && frame.frame.type === 'pull')
    if (isPull && !member.pulls.take(1)) return this.#flooded(from.nodeId, 'interest pulls')
    const fault = frame === undefined ? 'a malformed interest frame' : this.#handle(member, frame, via)
    if (fault !== undefined) this.#rejected(from.nodeId, fault)
  }

  #handle(member: MemberInterest, frame: InterestFrame, via: DeltaPath): string | undefined {
    if (frame.type !== 'delta') {
      if (via === 'relay' && frame.type !== 'applied') return 'a frame that must not be relayed'
      return this.#components.onFrame(member, frame, via)
    }
    const { nodeId, incarnation } = member.remote.peer
    if (frame.delta.nodeId !== nodeId || frame.delta.incarnation !== incarnation)
      return 'a delta of another node or incarnation'
    this.#components.onDelta(member, frame.delta, via)
    return undefined
  }

  #rejected(nodeId: NodeId, what: string): void {
    this.#components.stats.rejected++
    this.#components.transport.disconnect(nodeId, `peer sent ${what}`)
  }

  #flooded(nodeId: NodeId, what: string): void {
    this.#components.stats.flooded++
    this.#components.transport.disconnect(nodeId, `peer exceeded the rate limit for ${what}`)
  }
}
