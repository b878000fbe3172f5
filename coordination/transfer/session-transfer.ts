/**
 * Migrates sessions, with all their state, between two live members (PROTOCOL 5).
 *
 * It composes the claimant's and the owner's sides and handles requests, offers and incoming tails. It never changes
 * a session's owner; the claimant's compare-and-swap of the ownership record does. coordination/WIRE.md describes the frames.
 */
import type { ClientId, FencingToken, NodeId } from '../../core/ids.ts'
import { isCount, type Fields } from '../../core/json-value.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { QueuedRecord, StagedOrigin } from '../../core/ports/storage/session-journal.ts'
import type { ArrivingTails, SessionPorts } from '../../core/ports/session-ownership.ts'
import type { Timeline } from '../../core/timeline.ts'
import {
  isBoundToAnotherUser,
  userCheckOf,
  type UserCheck,
  type UserVerdict,
} from '../../core/user-binding.ts'
import type { SessionChannel } from './session-channel.ts'
import type { OwnedSessions } from '../claims/owned-sessions.ts'
import { SessionOutcomes, type OutcomesContext } from '../claims/session-outcome.ts'
import type { HandoffRequest } from '../records/handoff-record.ts'
import { PartReader } from '../records/part-reader.ts'
import { TransferClaimant, type ConsentAnswer } from './session-transfer-claimant.ts'
import { TransferOwner } from './session-transfer-owner.ts'
import { COMPLETE_WITH_JOIN, TAIL_BYTE, tailEnds } from './session-transfer-tail.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface TransferContext extends Omit<CoordinationContext, 'logger'>, OutcomesContext {
  readonly transport: PeerTransport
  readonly channel: SessionChannel
  readonly timeline: Pick<Timeline, 'now'>
  /** True if this node may currently accept sessions. */
  isActive(): boolean
  /** Epoch and revision of the latest member join seen here. */
  lastJoin(): FencingToken
  /** True if this node has seen every member that had joined by that epoch and revision. */
  hasSeen(join: FencingToken): boolean
  /** Called when a session has migrated to another node, or has ended here for a takeover. */
  onHandedOver(): void
}

/** An incoming session whose state an earlier incarnation stored, in full or in part, but did not activate. */
export interface StagedSession {
  readonly clientId: ClientId
  readonly from: StagedOrigin
}

/** The fields of a session request, over a link or through the store, that show whether its client still waits for it. */
type TakeoverRequest = Pick<HandoffRequest, 'clientId' | 'cleanStart' | 'canConfirm' | 'ageMs'>

interface PendingOffer {
  readonly clientId: ClientId
  readonly nodeId: NodeId
  readonly connectAtMs: number
  readonly timer: Timer
  settle(isTaken: boolean): void
}

export class SessionTransfer {
  readonly outcomes: SessionOutcomes
  readonly claimant: TransferClaimant
  readonly owner: TransferOwner
  /** Counts of session requests to other owners, and of their answers. `unreachable`: not sent, timed out, or the link was lost. */
  readonly asks: Record<'asked' | Exclude<ConsentAnswer, 'bound'>, number> = {
    asked: 0,
    consent: 0,
    retry: 0,
    unreachable: 0,
  }
  readonly #context: TransferContext
  readonly #offers = new Map<number, PendingOffer>()
  readonly #arrivals: SessionPorts['arrivals']
  readonly #tails: ArrivingTails
  readonly #held: SessionPorts['held']
  readonly #owned: OwnedSessions
  #lastOffer = 0
  /** Called when another member requests a session from this incarnation over a link, before the request is granted or declined. */
  onRequested: (clientId: ClientId) => void = () => undefined

  constructor(context: TransferContext, owned: OwnedSessions, sessions: SessionPorts) {
    const { channel, transport } = context
    this.#context = context
    this.#arrivals = sessions.arrivals
    this.#tails = sessions.tails
    this.#held = sessions.held
    this.#owned = owned
    this.outcomes = new SessionOutcomes(context)
    this.claimant = new TransferClaimant(context, sessions.arrivals)
    const ownerPorts = {
      ...context,
      outcomes: this.outcomes,
      isLinked: (nodeId: NodeId) => transport.isUp(nodeId),
    }
    this.owner = new TransferOwner(ownerPorts, owned, sessions)
    channel.onType('request', (from, fields) => this.#onRequest(from, fields))
    channel.onType('offer', (from, fields) => this.#onOffer(from, fields))
    channel.onType('offer-answer', (from, fields) => this.#onOfferAnswer(from, fields))
    sessions.tails.onRouted((clientId, { nodeId, token: { epoch, revision } }) => {
      const frame = { type: 'routed', clientId, epoch, revision, lastJoin: context.lastJoin() }
      // The old owner ignores a `routed` that overtakes `moved`, and would have to poll.
      this.#afterCommit(() => {
        if (transport.isUp(nodeId)) channel.send(nodeId, frame, true)
      })
    })
    channel.onBytes(TAIL_BYTE, (...frame) => this.#onTail(...frame))
    transport.addPeerListener({
      onPeerUp: () => this.claimant.linkCount++,
      onPeerDown: ({ nodeId }) => {
        this.claimant.linkCount--
        this.claimant.settleAll(nodeId)
        this.owner.onPeerDown(nodeId)
        this.#settleOffers(nodeId)
      },
    })
  }

  /** Like `TransferClaimant.ask`, and counts the request and its answer in `asks`. */
  ask(...request: Parameters<TransferClaimant['ask']>): Promise<ConsentAnswer> {
    const [owner, { clientId, cleanStart }] = request
    // Without a link the tail cannot shrink, and the session must take the way through a third node.
    if (!cleanStart && !this.#arrivals.mayArrive(clientId) && this.#context.transport.isUp(owner.nodeId))
      return Promise.resolve('retry')
    this.asks.asked++
    return this.claimant.ask(...request).then(answer => {
      if (answer !== 'bound') this.asks[answer]++ // `ClaimStats` counts that refusal
      return answer
    })
  }

  /**
   * Tells the old owner that the session has moved. Call once the claim has succeeded with the staged session state, and activate the
   * session in the same event loop turn. The report waits until the activation is committed: after it, the old owner no longer takes the
   * session back, and a store that is replaced meanwhile cannot confirm a session that is only staged (PROTOCOL 14.2).
   */
  taken(clientId: ClientId): void {
    this.claimant.taken(clientId, done => this.#afterCommit(done))
  }

  /** Calls back, in the order of the calls, when this event loop turn's writes are committed. */
  #afterCommit(done: () => void): void {
    this.#context.clock.defer(() => this.#tails.whenStored(done))
  }

  /**
   * Asks `nodeId` to claim the session. Resolves to false if it does not, is unreachable or times out. The claim closes no connection,
   * unless the offer relays a CONNECT from `connectAtMs` and the connection is not newer than that.
   */
  offer(
    clientId: ClientId,
    nodeId: NodeId,
    expiryIntervalSeconds: number,
    connectAtMs = -Infinity,
  ): Promise<boolean> {
    const id = ++this.#lastOffer
    if (!this.#context.channel.send(nodeId, { type: 'offer', id, clientId, expiryIntervalSeconds })) {
      return Promise.resolve(false)
    }
    return new Promise(settle => {
      const timer = this.#context.clock.schedule(limits.transferMs, () => this.#settleOffer(id, false))
      this.#offers.set(id, { clientId, nodeId, connectAtMs, timer, settle })
    })
  }

  /** Returns the answer to a request that may be outdated (PROTOCOL 5.1), or undefined if the request may proceed. */
  challenge(from: NodeId, request: TakeoverRequest): 'retry' | 'confirm' | undefined {
    const { clientId, cleanStart, canConfirm, ageMs } = request
    if (this.#hasNewerConnection(from, request)) return 'retry'
    const connectAtMs = this.#context.clock.now() - (ageMs ?? 0)
    if (cleanStart && this.#held.hadNewerConnection(clientId, connectAtMs)) return 'retry'
    if (canConfirm !== true) return this.#held.isConfirmationOutdated(clientId, ageMs) ? 'retry' : undefined
    if (!this.#needsConfirmation(clientId, cleanStart)) return undefined
    this.#held.expectConfirmation(clientId)
    return 'confirm'
  }

  /** Checks the user of another member's request for a session (PROTOCOL 5.12). */
  judgeUser(clientId: ClientId, requested: UserCheck | undefined): UserVerdict {
    if (requested === undefined) return 'allow'
    // The record that the claimant has read may lack the latest binding.
    const owned = this.#owned.get(clientId)
    const check = owned === undefined ? requested : { user: requested.user, boundTo: owned.user }
    const isStagedForOther = this.claimant.isStaged(clientId) && isBoundToAnotherUser(check)
    return this.#held.judgeUser?.(clientId, check) ?? (isStagedForOther ? 'refuse' : 'allow')
  }

  close(): void {
    this.claimant.settleAll(undefined)
    this.owner.close()
    this.#context.channel.attached.close()
    this.#settleOffers(undefined)
  }

  #onRequest(from: PeerAddress, fields: Fields): boolean {
    const { id, owner, clientId, epoch, revision, cleanStart, canConfirm, ageMs, user, boundTo } = fields
    if (!isCount(id) || !isCount(owner) || !isCount(epoch) || !isCount(revision)) return false
    if (typeof clientId !== 'string' || typeof cleanStart !== 'boolean') return false
    const verdict = this.judgeUser(clientId, userCheckOf(user, boundTo))
    const request = {
      clientId,
      cleanStart: cleanStart || verdict === 'replace',
      canConfirm: canConfirm === true,
      ageMs: isCount(ageMs) ? ageMs : undefined,
    }
    const refusal = verdict === 'refuse' ? 'bound' : undefined
    const answer =
      owner === this.#context.ownIncarnation() ? (refusal ?? this.challenge(from.nodeId, request)) : 'retry'
    if (answer !== undefined) {
      this.#context.channel.send(from.nodeId, { type: 'answer', id, answer })
    } else {
      this.#context.channel.piggybacking.noteRequest(from.nodeId)
      this.onRequested(clientId)
      this.owner.onRequest(from, id, clientId, { epoch, revision }, request.cleanStart)
    }
    return true
  }

  /** A request without an age is judged by the offer that caused it, if any. */
  #hasNewerConnection(from: NodeId, { clientId, ageMs }: TakeoverRequest): boolean {
    if (ageMs !== undefined) return this.#held.hasNewerConnection(clientId, this.#context.clock.now() - ageMs)
    // Most offered sessions are offline, which spares the search.
    if (!this.#held.hasNewerConnection(clientId, -Infinity)) return false
    const offer = [...this.#offers.values()].find(each => each.clientId === clientId && each.nodeId === from)
    return offer !== undefined && this.#held.hasNewerConnection(clientId, offer.connectAtMs)
  }

  /**
   * While a request was in transit, its client may have given up and connected here. The request must then neither close that connection
   * nor end a persistent session.
   */
  #needsConfirmation(clientId: ClientId, cleanStart: boolean): boolean {
    if (cleanStart && (this.#held.expiryOf(clientId) ?? 0) > 0) return true
    return this.#held.hasNewerConnection(clientId, this.#context.clock.now() - limits.transferMs)
  }

  #onTail(from: PeerAddress, bytes: Uint8Array, attachments?: readonly Uint8Array[]): boolean {
    const read = new PartReader(bytes, this.#context.timeline.now(), attachments).readAll(reader => {
      const endCode = reader.uint8()
      const end = tailEnds[endCode]
      const isMemberListCurrent =
        endCode !== COMPLETE_WITH_JOIN ||
        this.#context.hasSeen({ epoch: reader.integer(), revision: reader.integer() })
      const token = { epoch: reader.integer(), revision: reader.integer() }
      const clientId = reader.text()
      const watermarks = reader.ids()
      const unflushed = reader.nodes()
      const entries: QueuedRecord[] = []
      while (!reader.isAtEnd) entries.push(reader.message())
      return end === undefined
        ? undefined
        : { token, clientId, tail: { end, watermarks, unflushed, entries, isMemberListCurrent } }
    })
    if (read === undefined) return false
    const { token, clientId, tail } = read
    const { epoch, revision } = token
    const reply = { type: 'tail-answer', clientId, epoch, revision, end: tail.end }
    const answer = this.#context.isActive()
      ? this.#tails.take(clientId, { nodeId: from.nodeId, token }, tail)
      : 'later'
    if (typeof answer === 'string') {
      const refuse = (): void => void this.#context.channel.send(from.nodeId, { ...reply, state: answer })
      // `gone` makes the old owner delete its messages, and may result from an earlier copy of this frame that is not committed yet.
      if (answer === 'gone') this.#tails.whenStored(refuse)
      else refuse()
      return true
    }
    const kept = { ...reply, state: 'kept', ...answer, lastJoin: this.#context.lastJoin() }
    if (tail.entries.length === 0 && tail.end !== 'complete') this.#context.channel.send(from.nodeId, kept)
    else
      this.#tails.whenStored(
        () => void this.#context.channel.send(from.nodeId, kept, tail.end === 'complete'),
      )
    return true
  }

  #onOffer(from: PeerAddress, fields: Fields): boolean {
    const { id, clientId, expiryIntervalSeconds } = fields
    if (!isCount(id) || typeof clientId !== 'string' || !isCount(expiryIntervalSeconds)) return false
    const answer = (isTaken: boolean): void => {
      this.#context.channel.send(from.nodeId, { type: 'offer-answer', id, isTaken })
    }
    if (this.#context.isActive())
      void this.#tails.adopt(clientId, expiryIntervalSeconds, from.nodeId).then(answer)
    else answer(false)
    return true
  }

  #onOfferAnswer(from: PeerAddress, { id, isTaken }: Fields): boolean {
    if (!isCount(id) || typeof isTaken !== 'boolean') return false
    if (this.#offers.get(id)?.nodeId === from.nodeId) this.#settleOffer(id, isTaken)
    return true
  }

  #settleOffer(id: number, isTaken: boolean): void {
    const offer = this.#offers.get(id)
    if (offer === undefined) return
    this.#offers.delete(id)
    offer.timer.cancel()
    offer.settle(isTaken)
  }

  /** Fails the pending offers to one node, or with undefined to all nodes. */
  #settleOffers(nodeId: NodeId | undefined): void {
    for (const [id, offer] of [...this.#offers]) {
      if (nodeId === undefined || offer.nodeId === nodeId) this.#settleOffer(id, false)
    }
  }
}
