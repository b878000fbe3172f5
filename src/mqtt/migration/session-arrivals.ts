/**
 * The new owner's side of a migration (PROTOCOL 5): a session is staged first, then activated by a claim or at the next start-up.
 *
 * A staged session is on disk but has no routes or client. Once it is active, the snapshot's messages do not wait for the old owner's tail.
 * `SessionTails` receives the migration tails and `ArrivalWaits` limits the wait for them. Invariant: a message that arrives both in a tail
 * and directly is queued once, as long as `SessionArrival` remembers its id.
 */
import { withoutFormerCap } from '../../../core/capped-expiry.ts'
import { CountingAcceptance } from '../../../core/counting-acceptance.ts'
import { compareTokens, type ClientId, type FencingToken, type Incarnation } from '../../../core/ids.ts'
import type { MessageId } from '../../../core/publication.ts'
import type {
  SessionPart,
  SessionRecord,
  StagedOrigin,
  StoredSession,
} from '../../../core/ports/storage/session-journal.ts'
import type { ArrivingSessions } from '../../../core/ports/session-ownership.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'
import { makeSession } from '../queue-port.ts'
import type { Session } from '../session/session.ts'
import type { SessionArrival } from './arrival-state.ts'
import { IngressGaps } from './ingress-gaps.ts'
import { isShort } from './merge-limits.ts'
import { OwnTail } from './own-tail.ts'
import { StagedSession } from './staged-session.ts'
import { closeFinishedTails } from './tail-marks.ts'
import { TailMerger } from './tail-merger.ts'
import type { SessionComponents } from '../session/session-components.ts'

/** Longer than the default accept timeout, after which forwards are spooled. Keeps a full outbox from blocking the claim. */
const FORWARDS_WAIT_MS = 1500

export class SessionArrivals implements ArrivingSessions {
  readonly #services: ConnectionServices
  readonly #components: SessionComponents
  readonly #staged = new Map<ClientId, StagedSession>()
  /** Departing sessions whose return was refused, because too many of their messages would have had to be merged. */
  readonly #refusedReturns = new WeakSet<Session>()
  #previousIncarnation: Incarnation | undefined

  constructor(services: ConnectionServices, components: SessionComponents) {
    this.#services = services
    this.#components = components
  }

  mayArrive(clientId: ClientId): boolean {
    const leaving = this.#components.held.loaded.get(clientId)
    return leaving?.departure === undefined || !this.#refusedReturns.has(leaving) || isShort(leaving.queue)
  }

  begin(received: SessionRecord, origin: StagedOrigin): void {
    const record = withoutFormerCap(received, this.#services.options.expiryIntervalMax)
    const leaving = this.#components.held.get(record.clientId)
    if (leaving?.departure !== undefined) leaving.isReturning = true
    // This node's own tail mark proves the handover, even if its confirmation was lost.
    if (record.tails?.some(({ token }) => this.#isOwn(record.clientId, token))) leaving?.markHandedOver()
    this.#services.journal.beginStaged(record, origin)
    this.#staged.set(record.clientId, new StagedSession(record, origin))
  }

  stage(clientId: ClientId, received: readonly SessionPart[]): boolean {
    const staged = this.#staged.get(clientId)
    if (staged === undefined) return false
    const { payloads } = this.#services.journal
    const parts = received.map(part =>
      part.type === 'entry' && 'publication' in part.entry
        ? { ...part, entry: payloads.intern(part.entry) }
        : part,
    )
    for (const part of parts) {
      if (!staged.accepts(part)) return false
      staged.add(part)
    }
    const { journal, options } = this.#services
    if (staged.sent.size > options.inflightMax)
      journal.updateStaged({ ...staged.record, inflightWindow: staged.sent.size }, staged.origin)
    journal.stage(clientId, parts)
    return true
  }

  discard(clientId: ClientId): void {
    if (!this.#staged.delete(clientId)) return
    this.#services.journal.discardStaged(clientId)
    const leaving = this.#components.held.loaded.get(clientId)
    if (leaving !== undefined) leaving.isReturning = false
  }

  whenStaged(clientId: ClientId, done: (isAccepted: boolean) => void): void {
    this.#takeOverForwards(clientId, () =>
      this.#components.commits.whenCommitted(() => this.#loadOwnTail(clientId, done)),
    )
  }

  #loadOwnTail(clientId: ClientId, done: (isLoaded: boolean) => void): void {
    const ownTail = this.#ownTailOf(clientId)
    if (ownTail === undefined) return done(true)
    void ownTail.load(this.#services.journal, true).then(isLoaded => {
      if (!isLoaded) this.#refusedReturns.add(ownTail.leaving)
      done(isLoaded)
    })
  }

  /** Returns undefined unless the staged session is returning to this node while its tail from here is open. */
  #ownTailOf(clientId: ClientId): OwnTail | undefined {
    const staged = this.#staged.get(clientId)
    const leaving = this.#components.held.get(clientId)
    if (staged === undefined || leaving === undefined) return undefined
    const mark = staged.record.tails?.find(
      ({ token, from }) => from !== staged.origin.nodeId && this.#isOwn(clientId, token),
    )
    return mark && new OwnTail(leaving, staged, mark)
  }

  /**
   * Calls `done` when the client's pending forwards are accepted or in an outbox, or on timeout. They are not journaled with the session,
   * so this must precede the claim. If the claim fails, they are only duplicates of those that the old owner sends.
   */
  #takeOverForwards(clientId: ClientId, done: () => void): void {
    const staged = this.#staged.get(clientId)
    if (staged === undefined || staged.pendingForwards.length === 0) return done()
    const settlement = (staged.settlement = new CountingAcceptance())
    const proceed = (): void => {
      timer.cancel()
      settlement.whenSettled(() => undefined)
      done()
    }
    const timer = this.#services.clock.schedule(FORWARDS_WAIT_MS, proceed)
    this.#services.router.takeOver(clientId, staged.pendingForwards, settlement)
    settlement.whenSettled(proceed)
    settlement.settle()
  }

  /** True if any session is staged; its ownership record may already name this node. */
  get hasStaged(): boolean {
    return this.#staged.size > 0
  }

  isStaged(clientId: ClientId): boolean {
    return this.#staged.has(clientId)
  }

  /** Returns the session expiry interval in seconds, or undefined if the session is not staged. */
  expiryOf(clientId: ClientId): number | undefined {
    return this.#staged.get(clientId)?.record.expiryIntervalSeconds
  }

  /** Restores a session that was staged when the process stopped. */
  restore(stored: StoredSession, origin: StagedOrigin): void {
    const { inflightMax } = this.#services.options
    this.#staged.set(stored.session.clientId, StagedSession.restore(stored, origin, inflightMax))
  }

  staged(): readonly { readonly clientId: ClientId; readonly from: StagedOrigin }[] {
    return Array.from(this.#staged, ([clientId, { origin }]) => ({ clientId, from: origin }))
  }

  /**
   * Activates a staged session under its new token, replacing any local session with that client id. `isClaimed` is
   * true if this incarnation of the node claimed the session.
   */
  activate(clientId: ClientId, token: FencingToken, isClaimed: boolean): Session {
    return this.#services.barrier.migrating(() => this.#activate(clientId, token, isClaimed))
  }

  /** Activates a session that an earlier incarnation had staged and claimed. */
  async activateRestored(clientId: ClientId, token: FencingToken): Promise<void> {
    await this.#ownTailOf(clientId)?.load(this.#services.journal, false)
    this.activate(clientId, token, false)
  }

  #activate(clientId: ClientId, token: FencingToken, isClaimed: boolean): Session {
    const staged = this.#staged.get(clientId)
    if (staged === undefined) throw new Error(`the session ${clientId} was not staged`)
    const ownTail = this.#ownTailOf(clientId)
    const kept = ownTail?.takeKeptRows()
    this.#staged.delete(clientId)
    const { journal, router } = this.#services
    const { held, orphans, waits } = this.#components
    const { record, subscriptions, queue, received, known, will, sent, settlement } = staged
    const marks = record.tails ?? []
    const own = ownTail?.mark
    const tails = marks.filter(mark => mark !== own)
    const replaced = held.get(clientId)
    const session = makeSession(clientId, token, isClaimed, this.#services)
    session.restore(
      {
        session: { ...record, token, tails },
        subscriptions,
        queue,
        received,
        known,
        will,
        ...(kept && {
          rest: { ...kept.rest, expiries: replaced && this.#services.sweeper.release(replaced) },
        }),
      },
      sent,
    )
    session.history.arrivedAfter = this.#previousIncarnation
    if (own !== undefined) {
      // The session is returning to this node. Messages routed here before it left may still arrive. Later owners' watermarks may
      // cover them although the session never received them, so the watermarks from before it left apply.
      session.history.watermarks = replaced?.history.readWatermarks().watermarks
      if (own.isPassed !== true || own.unflushedNodes !== undefined) waits.late(clientId, [own])
    }
    const isRouted = own !== undefined && replaced?.departure?.isWithdrawn !== true
    const seen = isRouted ? undefined : router.seenUpTo()
    this.#openGaps(session, staged, seen)
    // All nodes have routed to the session here throughout, so of the messages seen here it lacks only those that it lacked before it left.
    if (isRouted && replaced?.tails.length === 0)
      session.history.gaps?.intersect(own.from, replaced.history.readWatermarks().gaps)
    closeFinishedTails(session.queue, marks)
    const arrival = waits.remember(session)
    for (const { id } of known) arrival.addDelivered(id)
    journal.atomically(() => {
      // The replaced session's queue is not merged into the arriving one, so its shared-subscription messages are redistributed.
      if (own === undefined && replaced !== undefined)
        orphans.add(replaced, replaced.orphanedMessages(), 'session-replaced')
      if (kept !== undefined) {
        for (const position of kept.obsolete) journal.dequeue(clientId, position)
        journal.restageOnActiveQueue(clientId)
        journal.stage(clientId, staged.parts())
      }
      // The new session must not write before this call: the journal would store that write with the replaced session's rows.
      journal.activateStaged(session.record())
      if (ownTail !== undefined) this.#mergeOwnTail(session, arrival, ownTail)
    })
    waits.hold(session, arrival)
    replaced?.withdraw() // only after the new session has its routes, so that filters common to both stay routed
    held.put(session)
    orphans.takeDenied(session)
    held.wentOffline(session)
    if (settlement !== undefined) {
      // If the wait for the pending forwards timed out, the session's next migration must wait for them.
      session.publications.awaitSettlement(settlement)
      settlement.whenSettled(() => session.publications.settled(settlement))
    }
    // An unclaimed session is activated at start-up, before routes can propagate, so its wait starts with the first tail frame.
    if (isClaimed) waits.awaitRoutes(session, arrival)
    return session
  }

  #mergeOwnTail(session: Session, arrival: SessionArrival, { leaving, mark }: OwnTail): void {
    session.history.ignoreTailWatermarks()
    if (leaving.arrival !== undefined)
      for (const position of arrival.inherit(leaving.arrival, session.queue)) session.removeWaiting(position)
    const merger = new TailMerger(session, mark, this.#services)
    for (const message of leaving.queue.waitingFrom(mark.position)) {
      const { publication } = message
      if (publication !== undefined) merger.follow({ ...message, publication })
    }
    this.#components.orphans.leave(session, merger.left)
  }

  /**
   * Records the message ranges that this node received but the old owner had not. `seen` is undefined if the session was still
   * subscribed on this node, so that no new gaps are opened.
   */
  #openGaps(
    session: Session,
    { record, origin }: StagedSession,
    seen: readonly MessageId[] | undefined,
  ): void {
    const gaps = new IngressGaps(record.gaps)
    if (seen !== undefined) gaps.open(origin.nodeId, record.watermarks ?? [], seen)
    for (const id of record.beyond ?? []) gaps.fill(id)
    session.history.gaps = gaps.isEmpty ? undefined : gaps
    if (seen !== undefined) session.history.trackGapsFrom(seen)
  }

  /** After a restart, resumes a migrated session's deduplication and its wait for migration tails. */
  restored(session: Session, { known, rest }: Pick<StoredSession, 'known' | 'rest'>): void {
    if (known.length === 0 && session.tails.length === 0) return
    const { waits } = this.#components
    closeFinishedTails(session.queue, session.tails)
    const arrival = waits.remember(session)
    for (const message of rest?.overlap ?? []) arrival.addQueued(message)
    for (const { id } of known) arrival.isRepeated(id)
    if (session.tails.length > 0) return waits.hold(session, arrival)
    for (const id of rest?.ids ?? []) arrival.isRepeated(id)
    waits.settled(session)
  }

  /**
   * Counts all messages of these earlier incarnations of this node as received by the sessions that are neither staged nor departing.
   * Those up to a session's `arrivedAfter` do not count. Call before any session is activated or any tail arrives.
   */
  outlived(incarnations: readonly Incarnation[]): void {
    const { cold, loaded } = this.#components.held
    this.#previousIncarnation = incarnations[0]
    cold.outlived = incarnations
    for (const session of loaded.values())
      if (session.departure === undefined) session.outlived = incarnations
  }

  /** Archives the watermarks that releases up to 0.3.0 stored in session records. Each step converts one session. */
  *convertWatermarks(): Generator<void, void> {
    const { held } = this.#components
    const cold = held.cold.withWatermarks()
    for (const session of held.loaded.values())
      if (session.existingHistory?.convertWatermarks() === true) yield
    for (const clientId of cold) if (held.get(clientId)?.existingHistory?.convertWatermarks() === true) yield
  }

  /** True if the client's local session is migrating away from this node and has this token. */
  #isOwn(clientId: ClientId, token: FencingToken): boolean {
    const own = this.#components.held.get(clientId)
    return own?.departure !== undefined && compareTokens(own.token, token) === 0
  }
}
