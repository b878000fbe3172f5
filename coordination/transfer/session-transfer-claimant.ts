/**
 * The claimant's side of a migration (PROTOCOL 5): requests a session from its owner and stages the snapshot.
 *
 * The caller activates or discards the state, depending on the claim's outcome. Invariant: every request settles
 * exactly once in bounded time. `consent` with state is returned only when every part has arrived in order and is on
 * disk; frames for a request that is not pending are dropped.
 */
import type { ClientId, FencingToken, NodeId } from '../../core/ids.ts'
import { isCount, oneOf, type Fields } from '../../core/json-value.ts'
import { limits } from '../../core/limits.ts'
import { OVERLOAD_WAIT_MS } from '../../core/ports/admission.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { ArrivingSessions, ClaimRequest } from '../../core/ports/session-ownership.ts'
import type { SessionPart, TailMark } from '../../core/ports/storage/session-journal.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { UserCheck } from '../../core/user-binding.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { migrationTimeout } from './migration-timeouts.ts'
import type { SessionChannel, SessionFrame } from './session-channel.ts'
import { PartReader } from '../records/part-reader.ts'

/**
 * `consent`: the owner has stopped serving the session, and the session's persistent state, if held and wanted, is staged here. `retry`:
 * the claimant's view is stale or the owner is not ready; read the record again. `unreachable`: no complete response, or the owner refused
 * a request made through the store (`SessionHandoff`). `bound`: the session belongs to another user.
 */
export type ConsentAnswer = 'consent' | 'retry' | 'unreachable' | 'bound'

const isAnswer = oneOf('consent', 'retry', 'confirm', 'bound')

export const SNAPSHOT_BYTE = 1

/** Unanswered requests per owner. An owner that freezes thousands of sessions at once finishes none of them in time. */
export const REQUESTS_IN_FLIGHT_MAX = 128
/** A failed node's clients reconnect to all members at once, so those share this many requests. An owner paces its offers itself. */
const CLUSTER_REQUESTS_MAX = 256
const REQUESTS_IN_FLIGHT_MIN = 8
/** A snapshot counts its tail marks in one byte. */
const SNAPSHOT_MARKS_MAX = 255

/** The ids of the pending requests to one owner. */
interface RequestWindow {
  readonly sent: Set<number>
  /** In order of arrival. May include requests that have timed out. */
  readonly queued: number[]
}

interface PendingRequest {
  readonly nodeId: NodeId
  readonly clientId: ClientId
  readonly token: FencingToken
  readonly isOffered: boolean
  readonly attempt: ClaimRequest['attempt']
  readonly frame: SessionFrame
  readonly silenceMaxMs: number
  readonly askedAtMs: number
  readonly settle: (answer: ConsentAnswer) => void
  timer: Timer
  nextFrame: number
}

export class TransferClaimant {
  /** The number of members that this node has a link to. */
  linkCount = 0
  readonly #channel: SessionChannel
  readonly #clock: Clock
  readonly #timeline: Pick<Timeline, 'now'>
  readonly #transport: Pick<PeerTransport, 'capabilities'>
  readonly #arrivals: ArrivingSessions
  readonly #requests = new Map<number, PendingRequest>()
  readonly #windows = new Map<NodeId, RequestWindow>()
  /** Fully staged sessions, each with its old owner. */
  readonly #staged = new Map<ClientId, { readonly nodeId: NodeId; readonly token: FencingToken }>()
  #lastId = 0

  constructor(
    ports: {
      channel: SessionChannel
      clock: Clock
      timeline: Pick<Timeline, 'now'>
      transport: Pick<PeerTransport, 'capabilities'>
    },
    arrivals: ArrivingSessions,
  ) {
    this.#channel = ports.channel
    this.#clock = ports.clock
    this.#timeline = ports.timeline
    this.#transport = ports.transport
    this.#arrivals = arrivals
    this.#channel.onType('answer', (from, fields) => this.#onAnswer(from, fields))
    this.#channel.onBytes(SNAPSHOT_BYTE, (...frame) => this.#onSnapshot(...frame))
  }

  /** Requests the session owned under `token`. `silenceMaxMs` is the inactivity timeout once the request is sent. Never rejects. */
  ask(
    { nodeId, incarnation }: IncarnationRef,
    request: Pick<ClaimRequest, 'clientId' | 'cleanStart' | 'offeredBy' | 'attempt'>,
    token: FencingToken,
    silenceMaxMs: number,
    check?: UserCheck,
  ): Promise<ConsentAnswer> {
    const { clientId, cleanStart } = request
    const id = ++this.#lastId
    this.discard(clientId)
    const { epoch, revision } = token
    const frame = { type: 'request', id, owner: incarnation, clientId, epoch, revision, cleanStart, ...check }
    return new Promise(settle => {
      const timer = this.#clock.schedule(limits.transferMs, () => this.#settle(id, 'unreachable'))
      this.#requests.set(id, {
        nodeId,
        clientId,
        token,
        isOffered: request.offeredBy !== undefined,
        attempt: request.attempt,
        frame,
        silenceMaxMs,
        askedAtMs: this.#clock.now(),
        settle,
        timer,
        nextFrame: 0,
      })
      const window = this.#windows.getOrInsertComputed(nodeId, () => ({ sent: new Set(), queued: [] }))
      window.queued.push(id)
      this.#sendQueued(nodeId)
    })
  }

  /** Sends queued requests while the owner's window has space. In a long queue the newest go first, before their clients time out. */
  #sendQueued(nodeId: NodeId): void {
    const window = this.#windows.get(nodeId)
    if (window === undefined) return
    const { queued } = window
    while (queued.length > 0) {
      const oldest = this.#requests.get(queued[0] as number)
      const isOldestNext =
        oldest === undefined || isAbandoned(oldest) || this.#clock.now() - oldest.askedAtMs < OVERLOAD_WAIT_MS
      if (oldest !== undefined && window.sent.size >= this.#windowSizeFor(oldest)) return
      const id = (isOldestNext ? queued.shift() : queued.pop()) as number
      const pending = this.#requests.get(id)
      if (pending === undefined || isAbandoned(pending)) {
        this.#settle(id, 'retry')
      } else if (this.#send(pending, true)) {
        window.sent.add(id)
        this.#channel.piggybacking.noteRequest(nodeId)
        this.#extendTimeout(id, pending)
      } else {
        this.#settle(id, 'unreachable')
      }
    }
    if (window.sent.size === 0) this.#windows.delete(nodeId)
  }

  #send({ nodeId, frame, attempt }: PendingRequest, canConfirm: boolean): boolean {
    return this.#channel.send(nodeId, { ageMs: connectAgeMs(attempt, this.#clock), canConfirm, ...frame })
  }

  #windowSizeFor({ isOffered }: PendingRequest): number {
    const share = Math.max(REQUESTS_IN_FLIGHT_MIN, CLUSTER_REQUESTS_MAX / this.linkCount)
    return isOffered ? REQUESTS_IN_FLIGHT_MAX : Math.min(share, REQUESTS_IN_FLIGHT_MAX)
  }

  /** True if the session's complete state has arrived from its old owner and is stored here, but not yet activated. */
  isStaged(clientId: ClientId): boolean {
    return this.#staged.has(clientId)
  }

  /** Tells the old owner that the session has moved, once `whenActivated` calls back. See `SessionTransfer.taken`. */
  taken(clientId: ClientId, whenActivated: (done: () => void) => void): void {
    const from = this.#staged.get(clientId)
    if (from === undefined) return
    this.#staged.delete(clientId)
    const { epoch, revision } = from.token
    whenActivated(
      () => void this.#channel.send(from.nodeId, { type: 'moved', clientId, epoch, revision }, true),
    )
  }

  /**
   * Discards the staged state before a new request, or after a claim that did not use it. Do not call it if a write of a refused claim may
   * have made this node the owner, or still may.
   */
  discard(clientId: ClientId): void {
    if (this.#staged.delete(clientId)) this.#arrivals.discard(clientId)
  }

  /** Fails the pending requests to `nodeId`, whose link is down, or all pending requests if it is undefined. */
  settleAll(nodeId: NodeId | undefined): void {
    if (nodeId === undefined) this.#windows.clear()
    else this.#windows.delete(nodeId)
    for (const [id, pending] of [...this.#requests]) {
      if (nodeId === undefined || pending.nodeId === nodeId) this.#settle(id, 'unreachable')
    }
  }

  #onAnswer(from: PeerAddress, { id, answer }: Fields): boolean {
    if (!isCount(id) || !isAnswer(answer)) return false
    const pending = this.#requests.get(id)
    // Only the node that was asked may answer.
    if (pending?.nodeId !== from.nodeId) return true
    if (answer !== 'confirm') this.#settle(id, answer)
    else if (isAbandoned(pending)) this.#settle(id, 'retry')
    else if (this.#send(pending, false)) this.#extendTimeout(id, pending)
    return true
  }

  #onSnapshot(from: PeerAddress, bytes: Uint8Array, attachments?: readonly Uint8Array[]): boolean | 'asked' {
    const verdict = new PartReader(bytes, this.#timeline.now(), attachments).readAll(reader => {
      const id = reader.integer()
      const index = reader.uint32()
      const isLast = reader.uint8() === 1
      const pending = this.#requests.get(id)
      if (pending?.nodeId !== from.nodeId) {
        reader.rest() // the request was abandoned
        return true
      }
      if (index !== pending.nextFrame++) return false
      if (index === 0 && !this.#begin(pending, reader)) return false
      const parts: SessionPart[] = []
      while (!reader.isAtEnd) parts.push(reader.part())
      if (parts.length > 0 && !this.#arrivals.stage(pending.clientId, parts)) return false
      if (isLast) this.#complete(id, pending)
      else this.#extendTimeout(id, pending)
      return 'asked'
    })
    return verdict ?? false
  }

  #begin({ clientId, nodeId, token }: PendingRequest, reader: PartReader): boolean {
    const { nextPosition, restTo, tails = [], ...session } = reader.session()
    if (session.clientId !== clientId) return false
    const rest = restTo === undefined ? {} : { restTo }
    const mark: TailMark = { from: nodeId, token, position: nextPosition, ...rest }
    const others = keptMarks(tails.filter(({ from }) => from !== nodeId))
    const mayBeCapped = !this.#transport.capabilities.supports(nodeId, 'uncappedExpiry')
    this.#arrivals.begin(
      {
        ...session,
        ...reader.identity(),
        ...reader.announcement(),
        ...reader.access(),
        token,
        tails: [...others, mark],
        ...(mayBeCapped && { mayBeCapped }),
      },
      { nodeId, token },
    )
    return true
  }

  #extendTimeout(id: number, pending: PendingRequest): void {
    pending.timer.cancel()
    const leftMs = Math.max(0, pending.askedAtMs + limits.transferMs - this.#clock.now())
    const delayMs = Math.min(pending.silenceMaxMs, leftMs)
    pending.timer = migrationTimeout(
      this.#clock,
      delayMs,
      () => this.#requests.size,
      () => this.#onTimeout(id, pending),
    )
  }

  /** Queued requests wait while the owner responds, and fail with the first request that it leaves unanswered. */
  #onTimeout(id: number, { nodeId }: PendingRequest): void {
    for (const queued of this.#windows.get(nodeId)?.queued ?? []) this.#settle(queued, 'unreachable')
    this.#settle(id, 'unreachable')
  }

  #complete(id: number, pending: PendingRequest): void {
    this.#arrivals.whenStaged(pending.clientId, isAccepted => {
      if (this.#requests.get(id) !== pending) return
      if (!isAccepted) return this.#settle(id, 'retry')
      const { clientId, nodeId, token } = pending
      this.#staged.set(clientId, { nodeId, token })
      this.#settle(id, 'consent')
    })
  }

  #settle(id: number, answer: ConsentAnswer): void {
    const pending = this.#requests.get(id)
    if (pending === undefined) return
    this.#requests.delete(id)
    pending.timer.cancel()
    const isBegun = pending.nextFrame > 0
    if (isBegun && answer !== 'consent') this.#arrivals.discard(pending.clientId)
    pending.settle(answer)
    const window = this.#windows.get(pending.nodeId)
    if (window?.sent.delete(id) === true) this.#sendQueued(pending.nodeId)
  }
}

/** Leaves room for the sender's mark. An owner that has yet to send its backlog is kept regardless, because it would delete it. */
function keptMarks(marks: readonly TailMark[]): TailMark[] {
  const recent = marks.slice(1 - limits.tailMarksMax)
  return marks
    .filter(mark => recent.includes(mark) || mark.position < (mark.restTo ?? 0))
    .slice(1 - SNAPSHOT_MARKS_MAX)
}

/** Time since a claim's CONNECT arrived; undefined for a claim without a client. */
export function connectAgeMs(attempt: ClaimRequest['attempt'], clock: Clock): number | undefined {
  const connectAtMs = attempt?.()?.connectAtMs
  return connectAtMs === undefined ? undefined : Math.floor(clock.now() - connectAtMs)
}

export function isAbandoned({ attempt }: { readonly attempt?: ClaimRequest['attempt'] }): boolean {
  return attempt?.()?.isAbandoned === true
}
