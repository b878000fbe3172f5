/**
 * The old owner's side of a migration (PROTOCOL 5): answers claimants, sends the snapshot and determines the outcome.
 *
 * Each session has one migration at a time: freezing → sending → offered (the claimant may now swap the ownership
 * record). If the session has moved, its tail then starts (session-transfer-tail.ts). A migration is dropped if
 * `DepartingSessions.isLeaving` has become false. Invariant: a session is thawed only after its record is
 * rewritten, and its state is deleted only when the new owner has it on disk or no node can need it.
 */
import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../../core/ids.ts'
import { isCount, type Fields } from '../../core/json-value.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { PeerAddress, PeerTransport } from '../../core/ports/peer-transport.ts'
import type { SessionPart } from '../../core/ports/storage/session-journal.ts'
import type { DepartingSessions, SessionPorts, SessionSnapshot } from '../../core/ports/session-ownership.ts'
import type { OwnedSessions } from '../claims/owned-sessions.ts'
import { PartWriter } from '../records/part-writer.ts'
import { SNAPSHOT_BYTE } from './session-transfer-claimant.ts'
import { migrationTimeout, timeoutFactor } from './migration-timeouts.ts'
import { TailTurns } from './tail-turns.ts'
import { isJoin, TransferTail, type TailPorts } from './session-transfer-tail.ts'

type Consent = 'consent' | 'retry'
type OwnerPorts = TailPorts & { readonly transport: PeerTransport; onHandedOver(): void }

interface Migration {
  readonly clientId: ClientId
  readonly token: FencingToken
  readonly to: NodeId
  readonly requestId: number
  phase: 'freezing' | 'sending' | 'offered' | 'resolving'
  parts: Iterator<SessionPart> | undefined
  frames: number
  /** True while a frame waits for space in the link's send queue. */
  isBlocked: boolean
  timer: Timer
  readonly writer: PartWriter
  position: number
}

/** Freeze timeout. An unreachable member can delay a freeze, which waits until the client's publications are accepted or in an outbox. */
const FREEZE_MS = 3000
/** Time for the claimant to claim a sent session and send `moved`. On timeout or link loss, the ownership record decides the outcome. */
const OUTCOME_MS = 4000
const RETRY_MS = 1000
/** Snapshot frames that one migration sends before it yields to the event loop. */
const FRAMES_PER_TURN = 16

export class TransferOwner {
  readonly #ports: OwnerPorts
  readonly #owned: OwnedSessions
  readonly #sessions: Pick<SessionPorts, 'held' | 'tails'>
  readonly #departures: DepartingSessions
  readonly #migrations = new Map<ClientId, Migration>()
  readonly #tails = new Map<ClientId, TransferTail>()
  #isClosed = false

  constructor(
    ports: Omit<OwnerPorts, 'turns' | 'timeoutFactor' | 'done'>,
    owned: OwnedSessions,
    sessions: Pick<SessionPorts, 'held' | 'departures' | 'tails'>,
  ) {
    this.#owned = owned
    this.#sessions = sessions
    this.#departures = sessions.departures
    this.#ports = {
      ...ports,
      turns: new TailTurns(),
      timeoutFactor: () => timeoutFactor(this.#count()),
      done: clientId => this.#tails.delete(clientId),
    }
    ports.channel.onType('moved', (from, fields) => this.#onMoved(from, fields))
    ports.channel.onType('routed', (from, fields) => this.#onRouted(from, fields))
    ports.channel.onType('tail-answer', (from, fields) => this.#onTailAnswer(from, fields))
    ports.transport.onDrain((nodeId, channel) => {
      if (channel === 'session') this.#onDrain(nodeId)
    })
  }

  /** Resumes the migrations that an earlier incarnation left unfinished, under their stored tokens. Call after joining. */
  resume(): void {
    for (const { clientId, token, departure } of this.#sessions.held.leaving()) {
      const move = this.#newMigration(clientId, token, departure.to, 0, departure.nextPosition)
      // A claimant that has the snapshot may still swap the ownership record, so wait before settling the outcome.
      this.#wait(move, 'offered', OUTCOME_MS)
    }
  }

  onRequest(from: PeerAddress, id: number, clientId: ClientId, token: FencingToken, isClean: boolean): void {
    const respond = (answer: Consent): void => this.#answer(from.nodeId, id, answer)
    if (!this.#mayHandOver(clientId, token, from.nodeId)) return respond('retry')
    if (isClean) return this.#surrender(clientId, token, from.nodeId, respond)
    // A request under another token must not replace the migration that has yet to settle the frozen session.
    const frozen = this.#migrations.get(clientId)?.token
    if (frozen && compareTokens(frozen, token) !== 0 && this.#departures.isLeaving(clientId, frozen))
      return respond('retry')
    const move = this.#newMigration(clientId, token, from.nodeId, id, 0)
    const answer = this.#departures.freeze(
      clientId,
      token,
      from.nodeId,
      snapshot => this.#onFrozen(move, snapshot),
      this.#ports.transport.capabilities.supports(from.nodeId, 'mergedBacklogs'),
    )
    if (answer === 'frozen') {
      this.#owned.release(clientId)
      return
    }
    this.#drop(move)
    if (answer === 'busy') respond('retry')
    else this.#surrender(clientId, token, from.nodeId, respond)
  }

  /** False if the session is being claimed here or migrating to a third node, or `token` is stale; `to` must then reread the record. */
  #mayHandOver(clientId: ClientId, token: FencingToken, to: NodeId): boolean {
    if (this.#isClosed) return false // the journal is about to close
    return this.#departures.mayHandOver(clientId, token, to) && this.#owned.mayRelease(clientId, token)
  }

  /**
   * Consents to a takeover by `to` that needs no session state. Returns `retry` if the session is being claimed here or
   * migrating to a third node, or if the claimant's token is stale.
   */
  consentClean(clientId: ClientId, token: FencingToken, to: NodeId): Promise<Consent> {
    if (!this.#mayHandOver(clientId, token, to)) return Promise.resolve('retry')
    return new Promise(resolve => this.#surrender(clientId, token, to, resolve))
  }

  /** Called when a link goes down: uses the ownership records to settle the migrations to that node. */
  onPeerDown(nodeId: NodeId): void {
    for (const move of [...this.#migrations.values()]) {
      if (move.to === nodeId && move.phase !== 'resolving') this.#resolve(move)
    }
  }

  close(): void {
    this.#isClosed = true
    this.#departures.close()
    for (const move of this.#migrations.values()) move.timer.cancel()
    for (const tail of this.#tails.values()) tail.close()
    this.#migrations.clear()
    this.#tails.clear()
  }

  /** Ends the session. Consent waits for its will, because the claimant's swap deletes the stored one, and for its QoS 0 messages. */
  #surrender(clientId: ClientId, token: FencingToken, to: NodeId, respond: (answer: Consent) => void): void {
    this.#owned.release(clientId)
    this.#ports.onHandedOver()
    this.#sessions.held.surrender(clientId, true, this.#departures.isLeaving(clientId, token))
    const { held } = this.#sessions
    const consent = (): void => held.whenWillSettled(clientId, () => respond('consent'))
    if (held.publisherOrder === undefined) consent()
    else held.publisherOrder.whenOrdered(clientId, to, consent)
  }

  /** Answers a session request. If the answer cannot be sent, the claimant's request fails as `unreachable`. */
  #answer(nodeId: NodeId, id: number, answer: Consent): void {
    this.#ports.channel.send(nodeId, { type: 'answer', id, answer })
  }

  #newMigration(
    clientId: ClientId,
    token: FencingToken,
    to: NodeId,
    requestId: number,
    position: number,
  ): Migration {
    this.#migrations.get(clientId)?.timer.cancel()
    const writer = new PartWriter(this.#ports.timeline.now())
    const timer = migrationTimeout(this.#ports.clock, FREEZE_MS, this.#count, () => this.#resolve(move))
    const move: Migration = {
      clientId,
      token,
      to,
      requestId,
      position,
      phase: 'freezing',
      parts: undefined,
      frames: 0,
      isBlocked: false,
      timer,
      writer,
    }
    this.#migrations.set(clientId, move)
    return move
  }

  readonly #count = (): number => this.#migrations.size + this.#tails.size

  #drop(move: Migration): void {
    move.timer.cancel()
    if (this.#migrations.get(move.clientId) === move) this.#migrations.delete(move.clientId)
  }

  #wait(move: Migration, phase: Migration['phase'], delayMs: number): void {
    move.timer.cancel()
    move.phase = phase
    move.timer = migrationTimeout(this.#ports.clock, delayMs, this.#count, () => this.#resolve(move))
  }

  #onFrozen(move: Migration, { session, parts }: SessionSnapshot): void {
    if (this.#migrations.get(move.clientId) !== move || move.phase !== 'freezing') return
    move.position = session.departure?.nextPosition ?? 0
    move.parts = parts[Symbol.iterator]()
    this.#wait(move, 'sending', limits.transferMs)
    this.#beginFrame(move)
    move.writer.session(session)
    move.writer.identity(session)
    move.writer.stamp(session)
    const { capabilities } = this.#ports.transport
    if (capabilities.supports(move.to, 'unannouncedSessions')) move.writer.announcement(session)
    if (capabilities.supports(move.to, 'accessParts')) move.writer.access(session)
    this.#send(move)
  }

  #beginFrame({ writer, requestId, frames }: Migration): void {
    writer.clear(this.#ports.timeline.now()) // remaining expiry is counted from when the frame is built
    writer.uint8(SNAPSHOT_BYTE)
    writer.double(requestId)
    writer.uint32(frames)
    writer.uint8(0)
  }

  /** Sends snapshot frames until the link's send queue is full, `FRAMES_PER_TURN` are sent, or the snapshot ends. */
  #send(move: Migration): void {
    for (let sent = 0; sent < FRAMES_PER_TURN; sent++) {
      if (this.#migrations.get(move.clientId) !== move || move.phase !== 'sending') return
      const isLast = move.isBlocked ? move.parts === undefined : this.#fillFrame(move)
      if (isLast) move.writer.patch(LAST_FLAG_AT, 1, 1)
      move.isBlocked = !this.#ports.channel.sendParts(move.to, move.writer)
      if (move.isBlocked) {
        if (!this.#ports.transport.isUp(move.to)) this.#resolve(move)
        return // otherwise `#onDrain` resumes sending
      }
      move.frames++
      if (isLast) {
        this.#wait(move, 'offered', OUTCOME_MS)
        return
      }
      this.#beginFrame(move)
    }
    this.#ports.clock.defer(() => this.#send(move))
  }

  /** Appends session parts to the current snapshot frame. Returns true if no parts remain. */
  #fillFrame(move: Migration): boolean {
    while (move.parts !== undefined && move.writer.totalLength < limits.transferFrameBytes) {
      const next = move.parts.next()
      if (next.done === true) move.parts = undefined
      else move.writer.part(next.value)
    }
    return move.parts === undefined
  }

  #onDrain(nodeId: NodeId): void {
    for (const move of [...this.#migrations.values()])
      if (move.to === nodeId && move.isBlocked) this.#send(move)
  }

  #onMoved(from: PeerAddress, { clientId, epoch, revision }: Fields): boolean {
    if (typeof clientId !== 'string' || !isCount(epoch) || !isCount(revision)) return false
    const move = this.#migrations.get(clientId)
    const isCurrent = move?.to === from.nodeId && compareTokens(move.token, { epoch, revision }) === 0
    if (!isCurrent) return true
    if (this.#departures.isLeaving(clientId, move.token)) this.#departures.handedOver(clientId)
    this.#startTail(move, from.nodeId)
    return true
  }

  #onRouted(from: PeerAddress, fields: Fields): boolean {
    const { clientId, epoch, revision, lastJoin } = fields
    if (typeof clientId !== 'string' || !isCount(epoch) || !isCount(revision) || !isJoin(lastJoin))
      return false
    this.#tails.get(clientId)?.onRouted(from.nodeId, { epoch, revision }, lastJoin)
    return true
  }

  #onTailAnswer(from: PeerAddress, fields: Fields): boolean {
    const { clientId } = fields
    if (typeof clientId !== 'string') return false
    return this.#tails.get(clientId)?.onAnswer(from, fields) ?? true
  }

  #startTail(move: Migration, to: NodeId): void {
    this.#drop(move)
    if (!this.#departures.isLeaving(move.clientId, move.token)) return
    this.#ports.onHandedOver()
    this.#tails.get(move.clientId)?.close()
    const { clientId, token, position } = move
    const tail = new TransferTail(this.#ports, this.#departures, { clientId, token, position }, to)
    this.#tails.set(clientId, tail)
    tail.run()
  }

  /** Settles the outcome in the ownership record, then starts the tail, thaws or forgets the session, or retries. */
  #resolve(move: Migration): void {
    if (move.phase === 'freezing') this.#answer(move.to, move.requestId, 'retry')
    this.#wait(move, 'resolving', RETRY_MS * 10)
    void this.#ports.outcomes.settle(move.clientId, move.token, move.to).then(outcome => {
      if (this.#migrations.get(move.clientId) !== move) return
      if (!this.#departures.isLeaving(move.clientId, move.token)) {
        this.#drop(move)
      } else if (outcome.outcome === 'moved') {
        this.#startTail(move, outcome.to)
      } else if (outcome.outcome === 'unknown') {
        if (outcome.own) void this.#sessions.tails.adopt(move.clientId, outcome.own.expiry, outcome.own.node)
        this.#wait(move, 'resolving', RETRY_MS)
      } else {
        this.#drop(move)
        if (outcome.outcome === 'kept') this.#departures.thaw(move.clientId)
        else this.#departures.forget(move.clientId, outcome.outcome === 'taken')
      }
    })
  }
}

/** Offset of the last-frame flag: after the leading byte, the request id and the frame number. */
const LAST_FLAG_AT = 13
