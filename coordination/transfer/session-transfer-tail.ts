/**
 * The migration tail: forwards to the new owner the rest of a long queue and the messages that reached the old owner after the freeze.
 *
 * One frame is in flight at a time, retried until answered. The tail waits until the new owner's routes are applied
 * everywhere, then waits for other nodes to flush their messages to this one. Once the live nodes have flushed, it sends
 * `caught-up`, which lets the new owner deliver the messages that bypassed the tail. Once the down nodes have flushed too or been
 * forgotten, however long that takes, it withdraws the session's routes and ends. Invariants: the tail deletes a message only after the
 * new owner has confirmed that it is stored or discarded there, or the session has ended; resent messages are recognized by queue
 * position; the old routes are withdrawn only when no message depends on them any more.
 */
import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../../core/ids.ts'
import { isCount, objectOf, optional, type Fields } from '../../core/json-value.ts'
import { limits } from '../../core/limits.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import type { QueuedRecord } from '../../core/ports/storage/session-journal.ts'
import type { DepartingSessions, TailFrame } from '../../core/ports/session-ownership.ts'
import type { MessageId } from '../../core/publication.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { SessionChannel } from './session-channel.ts'
import type { SessionOutcomes } from '../claims/session-outcome.ts'
import { PartWriter } from '../records/part-writer.ts'
import type { TailTurns, WaitingTail } from './tail-turns.ts'

export const TAIL_BYTE = 2

/** Progress states of a tail frame, sent as the index in this list. */
export const tailEnds: readonly TailFrame['end'][] = ['more', 'caught-up', 'complete', 'complete']
/**
 * `complete`, followed by the latest member join that the sender has seen. Release 0.7.0 sends code 2, without it, while the link is down.
 */
export const COMPLETE_WITH_JOIN = 3

export interface TailPorts {
  readonly channel: SessionChannel
  readonly clock: Clock
  readonly timeline: Pick<Timeline, 'now'>
  readonly outcomes: SessionOutcomes
  /** Limits how many tails that need several frames send to one node at once; shared by all tails of this node. */
  readonly turns: TailTurns
  /** A linked node reports unprompted (frame `routed`) when every node routes a migrated session to it. Polling is then only a fallback. */
  isLinked(nodeId: NodeId): boolean
  /** Returns the latest member join seen here. */
  lastJoin(): FencingToken
  /** True if this node has seen every member that had joined by that epoch and revision. */
  hasSeen(join: FencingToken): boolean
  /** Lengthens the intervals of polls and retries; see migration-timeouts.ts. */
  timeoutFactor(): number
  done(clientId: ClientId): void
}

interface TailSubject {
  readonly clientId: ClientId
  readonly token: FencingToken
  /** The first queue position to send: the end of the snapshot or, after a restart, of the messages that the new owner has confirmed. */
  readonly position: number
}

/** Kept small, so that reading one frame does not block the event loop for long, even before the JIT has warmed up. */
const MESSAGES_PER_FRAME = 256
/** Frames after which a tail gives up its `TailTurns` slot, so that an endless tail cannot starve the others. */
const FRAMES_PER_TURN = 64
/** While the next messages are read from disk, a tail waits briefly instead of spending a round trip on an empty frame. */
const READ_WAIT_MS = 2
const READ_WAITS_MAX = 25
const ANSWER_MS = 1000
const POLL_FIRST_MS = 10
/** Applies while many sessions migrate to the node, when a tail's steps take longer and earlier polls would be wasted. */
const BUSY_POLL_FIRST_MS = 100
const POLL_LAST_MS = 500
/** After this many unanswered or deferred frames, the ownership record is read in case the session has migrated again. */
const UNANSWERED_MAX = 3

export class TransferTail implements WaitingTail {
  readonly #ports: TailPorts
  readonly #departures: DepartingSessions
  readonly #subject: TailSubject
  #to: NodeId
  #position: number
  /** Remaining waits of `READ_WAIT_MS`; each frame that has messages renews them. */
  #readWaitsLeft = 0
  /**
   * What the tail waits for. `following`: all nodes to route to the new owner. `flushing`: live nodes to flush their messages to this one.
   * `caught-up`: down nodes to do so. `withdrawing`: the withdrawal of the old routes. `ending`: the confirmation of the last frame.
   */
  #phase: 'following' | 'flushing' | 'caught-up' | 'withdrawing' | 'ending' = 'following'
  #flushStartedAtMs = 0
  /** The deduplication watermarks from `DepartingSessions.withdraw`; undefined until the routes are withdrawn. */
  #watermarks: readonly MessageId[] | undefined
  /** Down nodes that may still hold messages for this node; undefined until all live nodes have flushed theirs. */
  #unflushed: readonly NodeId[] | undefined
  /** The value of `#unflushed` last sent to the new owner in a `caught-up` frame. */
  #unflushedSent: readonly NodeId[] | undefined
  /** The value of `#unflushed` that the new owner has confirmed. */
  #unflushedConfirmed: readonly NodeId[] | undefined
  /** True once a lookup has found `#to` to be the owner. If `#to` then answers `gone` and is still the owner, the tail is abandoned. */
  #isOwnerKnown = false
  #timer: Timer | undefined
  /** True while the tail is idle until its next poll, with no frame in flight. */
  #isPolling = false
  #pollMs = POLL_FIRST_MS
  /** True while the new owner keeps answering `later`. That can last as long as a shortage, so retries carry only one message. */
  #isDeferred = false
  #unanswered = 0
  #isClosed = false
  #framesInTurn = 0
  readonly #writer = new PartWriter(0)

  constructor(ports: TailPorts, departures: DepartingSessions, subject: TailSubject, to: NodeId) {
    this.#ports = ports
    this.#departures = departures
    this.#subject = subject
    this.#position = subject.position
    this.#to = to
    this.#isPolling = ports.isLinked(to) // do not ask yet: the new owner will report when every node routes to it
    if (this.#isPolling && ports.channel.piggybacking.isBusy(to)) this.#pollMs = BUSY_POLL_FIRST_MS
  }

  /**
   * Sends the next frame (without messages for a poll), schedules a later run, or ends the tail if the session is no longer migrating.
   * With `waitsForTurn`, a tail that needs several frames waits up to `ANSWER_MS` for a `TailTurns` slot.
   */
  run(waitsForTurn = true): void {
    const { clientId, token } = this.#subject
    if (this.#isClosed) return
    if (!this.#departures.isLeaving(clientId, token)) {
      this.#end()
      return
    }
    const isPolling = this.#isPolling
    this.#isPolling = false
    // Only an idle tail may skip sending: changes made while a frame was in flight may not have been reported yet.
    if (isPolling && !this.#advance() && this.#hasNothingToSend()) {
      this.#poll()
      return
    }
    const { turns } = this.#ports
    const waiting = this.#departures.tail(clientId, this.#position, this.#isDeferred ? 1 : MESSAGES_PER_FRAME)
    if (waiting.isHeld === true) {
      this.#poll()
      return
    }
    if (waiting.messages.length === 0 && waiting.hasMore && this.#readWaitsLeft-- > 0) {
      this.#scheduleRun(READ_WAIT_MS, waitsForTurn)
      return
    }
    const messages = waiting.messages.slice(0, fittingCount(waiting.messages))
    const isAll = messages.length === waiting.messages.length && !waiting.hasMore
    if (!waitsForTurn || isAll || ++this.#framesInTurn > FRAMES_PER_TURN) this.#endTurn()
    if (waitsForTurn && !isAll && !turns.take(this.#to, this)) {
      this.#scheduleRun(ANSWER_MS, false)
      return
    }
    this.#send(messages, isAll)
  }

  onTurn(): void {
    this.run()
  }

  #send(messages: readonly QueuedRecord[], isAll: boolean): void {
    const { clientId, token } = this.#subject
    if (messages.length > 0) this.#readWaitsLeft = READ_WAITS_MAX
    if (++this.#unanswered > UNANSWERED_MAX) this.#lookUp()
    const { timeline, channel } = this.#ports
    const writer = this.#writer
    writer.clear(timeline.now())
    writer.uint8(TAIL_BYTE)
    this.#writeEnd(isAll)
    writer.double(token.epoch)
    writer.double(token.revision)
    writer.text(clientId)
    writer.ids(this.#phase === 'ending' ? (this.#watermarks ?? []) : [])
    writer.nodes(this.#unflushed ?? [])
    for (const message of messages) writer.message(message, false)
    if (isAll && this.#phase === 'caught-up') this.#unflushedSent = this.#unflushed
    channel.sendParts(this.#to, writer, isAll && messages.length === 0)
    this.#scheduleRun(ANSWER_MS * this.#ports.timeoutFactor())
  }

  #writeEnd(isAll: boolean): void {
    if (isAll && this.#phase === 'ending') {
      const { epoch, revision } = this.#ports.lastJoin()
      this.#writer.uint8(COMPLETE_WITH_JOIN).double(epoch).double(revision)
      return
    }
    this.#writer.uint8(tailEnds.indexOf(isAll && this.#phase === 'caught-up' ? 'caught-up' : 'more'))
  }

  /** Called when every node routes to the new owner. `lastJoin` is the latest member join that the new owner has seen. */
  onRouted(by: NodeId, token: FencingToken, lastJoin?: FencingToken): void {
    const { clientId, token: own } = this.#subject
    if (by !== this.#to || compareTokens(token, own) !== 0 || this.#phase !== 'following') return
    if (this.#isClosed || !this.#departures.isLeaving(clientId, own) || !this.#hasSeenJoin(lastJoin)) return
    this.#departures.handedOver(clientId)
    this.#flush()
    this.#resume()
  }

  /** Handles the new owner's answer to a tail frame. Returns false if the answer is malformed. */
  onAnswer(from: PeerAddress, fields: Fields): boolean {
    const { epoch, revision, position, state, isRouted, end, lastJoin } = fields
    if (!isCount(epoch) || !isCount(revision) || !isJoin(lastJoin)) return false
    if (from.nodeId !== this.#to || compareTokens({ epoch, revision }, this.#subject.token) !== 0) return true
    this.#isDeferred = state === 'later' && this.#pollMs === POLL_LAST_MS
    // A node that has passed the session on answers `later` until its own tail ends, which takes as long as any node is down.
    if (!this.#isDeferred) this.#unanswered = 0
    if (state === 'gone') {
      this.#endTurn()
      this.#lookUp(true)
      return true
    }
    if (state === 'later') {
      this.#poll()
      return true
    }
    if (state !== 'kept' || !isCount(position) || typeof isRouted !== 'boolean') return false
    const { clientId, token } = this.#subject
    if (!this.#departures.isLeaving(clientId, token)) {
      this.#end()
      return true
    }
    this.#departures.handedOver(clientId)
    const isFurther = position > this.#position
    this.#position = Math.max(this.#position, position)
    this.#departures.tailStored(clientId, this.#position)
    if (isFurther) this.#pollMs = POLL_FIRST_MS
    const hasMore = !this.#isEmpty()
    if (end === 'caught-up') this.#unflushedConfirmed = this.#unflushedSent
    if (end === 'complete' && !hasMore) {
      this.#departures.forget(clientId)
      this.#end()
      return true
    }
    if (isRouted && this.#phase === 'following' && this.#hasSeenJoin(lastJoin)) this.#flush()
    const hasAdvanced = this.#advance()
    if (hasMore || hasAdvanced) this.run()
    else this.#poll()
    return true
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
    this.#endTurn()
  }

  #endTurn(): void {
    this.#framesInTurn = 0
    this.#ports.turns.release(this.#to, this)
  }

  /**
   * True if this node knows every member that the new owner knows. A node cut off from the store misses joins and would
   * not wait for those members' messages, so it keeps polling until this holds.
   */
  #hasSeenJoin(lastJoin: FencingToken | undefined): boolean {
    return lastJoin === undefined || this.#ports.hasSeen(lastJoin)
  }

  /** Starts waiting for other nodes to flush their messages to this one. Later messages also reach the new owner directly. */
  #flush(): void {
    this.#phase = 'flushing'
    this.#flushStartedAtMs = this.#ports.clock.now()
    this.#departures.leaveGroups(this.#subject.clientId)
    this.#departures.whenFlushed(unflushed => {
      this.#unflushed = unflushed
      this.#resume()
    })
  }

  #resume(): void {
    const { clientId, token } = this.#subject
    if (this.#isClosed || !this.#isPolling || !this.#departures.isLeaving(clientId, token)) return
    if (this.#advance()) this.run()
  }

  /** Advances the phase if possible. Returns true if the new owner must be sent a changed phase or `#unflushed`. */
  #advance(): boolean {
    if (this.#unflushed !== undefined && this.#phase === 'flushing') this.#phase = 'caught-up'
    if (this.#unflushed?.length === 0 && this.#phase === 'caught-up') {
      this.#phase = 'withdrawing'
      this.#departures.withdraw(this.#subject.clientId, this.#flushStartedAtMs, watermarks => {
        this.#watermarks = watermarks
        this.#resume()
      })
    } else if (this.#phase === 'withdrawing' && this.#watermarks !== undefined) {
      this.#phase = 'ending'
      return true
    }
    return this.#phase === 'caught-up' && this.#unflushed !== this.#unflushedSent
  }

  #hasNothingToSend(): boolean {
    const isKnown = this.#phase === 'caught-up' && this.#unflushedConfirmed === this.#unflushed
    const expectsRouted =
      this.#phase === 'following' && this.#ports.isLinked(this.#to) && this.#pollMs < POLL_LAST_MS
    const isWaiting = this.#phase === 'flushing' || this.#phase === 'withdrawing' || isKnown || expectsRouted
    return isWaiting && this.#isEmpty()
  }

  #isEmpty(): boolean {
    const { messages, hasMore } = this.#departures.tail(this.#subject.clientId, this.#position, 1)
    return messages.length === 0 && !hasMore
  }

  /**
   * Reads the record to see whether the session has migrated again. `isRefused` is true if the new owner answered `gone`; if
   * a replaced store has lost the new owner's claim, the record names this node again and the migration is aborted.
   * Several lookups may complete together after an outage, so a lookup calls `run` only if it finds another owner or is the first to
   * confirm `#to`.
   */
  #lookUp(isRefused = false): void {
    const { clientId, token } = this.#subject
    const { outcomes } = this.#ports
    const refusedBy = isRefused && this.#isOwnerKnown ? this.#to : undefined
    this.#scheduleRun(ANSWER_MS)
    this.#unanswered = 0
    void (isRefused ? outcomes.settle(clientId, token, this.#to) : outcomes.find(clientId)).then(found => {
      if (this.#isClosed) return
      if (found.outcome === 'kept') {
        if (this.#departures.isLeaving(clientId, token)) this.#departures.thaw(clientId)
        this.#end()
      } else if (found.outcome === 'moved' ? found.to === refusedBy : found.outcome !== 'unknown') {
        if (this.#departures.isLeaving(clientId, token))
          this.#departures.forget(clientId, found.outcome === 'taken')
        this.#end()
      } else if (found.outcome === 'moved' && (found.to !== this.#to || !this.#isOwnerKnown)) {
        if (found.to !== this.#to) this.#unflushedConfirmed = undefined
        this.#endTurn()
        this.#to = found.to
        this.#isOwnerKnown = true
        this.run()
      }
    })
  }

  #poll(): void {
    this.#isPolling = true
    this.#endTurn()
    this.#scheduleRun(this.#pollMs * this.#ports.timeoutFactor())
    this.#pollMs = Math.min(POLL_LAST_MS, this.#pollMs * 2)
  }

  #scheduleRun(delayMs: number, waitsForTurn = true): void {
    this.#timer?.cancel()
    this.#timer = this.#ports.clock.schedule(delayMs, () => this.run(waitsForTurn))
  }

  #end(): void {
    this.close()
    this.#ports.done(this.#subject.clientId)
  }
}

/** Validates a frame's `lastJoin`: the epoch and revision of the latest member join that the sender has seen. */
export const isJoin = optional(objectOf({ epoch: isCount, revision: isCount }))

/** Returns how many messages go into one frame. The last of them may take it beyond `limits.tailFrameBytes`. */
function fittingCount(messages: readonly QueuedRecord[]): number {
  let bytesLeft = limits.tailFrameBytes
  let count = 0
  for (const { publication } of messages) {
    if (bytesLeft <= 0) break
    bytesLeft -= publication.payload.length + publication.topic.length + (publication.properties?.length ?? 0)
    count++
  }
  return count
}
