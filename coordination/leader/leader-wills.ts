/**
 * Publishes the wills of dead nodes' clients, on the leader (PROTOCOL 11.2).
 *
 * A due will is marked in a fenced transaction, then published, then deleted. Invariant: the will and its session record stay in the store
 * until the publication is confirmed. The next leader, and the claim of a returning client, therefore find it and publish it again under
 * its message id, by which every node drops duplicates.
 */
import { errorMessage } from '../../core/errors.ts'
import type {
  CoordinationEntry,
  CoordinationOperation,
  CoordinationTransaction,
} from '../../core/ports/coordination-store.ts'
import { within } from '../../core/promises.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { ownershipOf, type StoredOwnership } from '../records/session-record.ts'
import { decodeWill, delayMsOf, isLeftToJournal, marked, markedAtMs } from '../records/will-record.ts'
import { FAILOVER_GRACE_MS } from '../replication/replica-record-watcher.ts'
import { isAbsent, isAtRevision, readOnly, resultOf } from '../store/store-calls.ts'
import type { FailureTimes } from '../wills/due-will.ts'
import {
  ENDED_BY_LEADER,
  RETURN_GRACE_MS,
  willDueMs,
  type DeathRecord,
  type DutyContext,
} from './leader-deaths.ts'
import { PAGE_SIZE, type LeaderTerm } from './leader-term.ts'

/** One pass over a dead incarnation's wills. Times are by `Timeline.now`. */
interface Pass {
  readonly note: DeathRecord
  readonly size: number
  readonly pending: CoordinationEntry[]
  /** The revisions at which this pass and the previous one read the wills. */
  readonly revision: number
  readonly previousRevision: number
  /** When the next pass is due. */
  nextMs: number
}

interface DueWill {
  readonly entry: CoordinationEntry
  readonly times: FailureTimes
  /** The record of a session that ended with its connection. It is deleted with the will. */
  readonly record?: Pick<CoordinationEntry, 'key' | 'modRevision'>
}

interface Decision extends Omit<CoordinationTransaction, 'failure'> {
  readonly due?: DueWill
}

const PAGES_IN_FLIGHT = 8
/** How long the leader waits for nodes to accept a will; after that, the next pass retries it. */
const ACCEPTANCE_MS = 10_000
const PASS_INTERVAL_MS = 10_000
/** Minimum pause between two passes, which limits the load from many delayed wills. */
const PAUSE_PER_WILL_MS = 0.5

export class LeaderWills {
  readonly stats = {
    /** Wills of dead nodes' clients published by this node as leader, including retries. */
    published: 0,
    /** Due wills that a node of release 0.7.0 or earlier stored only as a header. */
    leftOut: 0,
    sessionsEnded: 0,
  }
  readonly #context: DutyContext
  /** The latest pass for each death record. */
  #passes = new WeakMap<DeathRecord, Pass>()
  #mayHaveFirings = true

  constructor(context: DutyContext) {
    this.#context = context
  }

  /** Starts over in a new term. */
  reset(): void {
    this.#passes = new WeakMap()
    this.#mayHaveFirings = true
  }

  /** Starts over after a further death. Earlier deaths without wills are not read again, because this one's wills would wait for that. */
  onVanished({ nodeId, incarnation }: IncarnationRef): void {
    for (const note of this.#context.deaths.notes) {
      const hasDiedAgain = note.nodeId === nodeId && note.incarnation === incarnation
      if (hasDiedAgain || this.#passes.get(note)?.size !== 0) this.#passes.delete(note)
    }
  }

  /** Handles some of the wills that may be due. Returns true if more are waiting. Throws like `LeaderTerm.write`. */
  async step(term: LeaderTerm): Promise<boolean> {
    const { deaths, timeline, willPublisher } = this.#context
    if (willPublisher() === undefined) return false
    if (this.#mayHaveFirings) await this.#publishFirings(term)
    let hasMore = false
    for (const note of [...deaths.notes]) {
      // Even if the node cannot return, the retained messages from before its death must reach this node first (PROTOCOL 11.7).
      if (timeline.now() < Math.max(deaths.graceEndMs(note), note.sinceMs + RETURN_GRACE_MS)) continue
      const pass = await this.#passOf(term, note)
      if (pass.pending.length > 0) await this.#continue(term, pass)
      hasMore ||= pass.pending.length > 0
    }
    return hasMore
  }

  async #passOf(term: LeaderTerm, note: DeathRecord): Promise<Pass> {
    const { store, keys, timeline } = this.#context
    const last = this.#passes.get(note)
    if (last !== undefined && (last.pending.length > 0 || timeline.now() < last.nextMs)) return last
    const { entries, revision } = await term.read(store.range(keys.willsOf(note.nodeId, note.incarnation)))
    const previousRevision = last?.revision ?? 0
    const pass = {
      note,
      size: entries.length,
      pending: [...entries],
      revision,
      previousRevision,
      nextMs: Infinity,
    }
    this.#passes.set(note, pass)
    return pass
  }

  async #continue(term: LeaderTerm, pass: Pass): Promise<void> {
    const pages = Array.from({ length: PAGES_IN_FLIGHT }, () => pass.pending.splice(-PAGE_SIZE))
    try {
      await Promise.all(pages.filter(page => page.length > 0).map(page => this.#handle(term, pass, page)))
    } finally {
      const nowMs = this.#context.timeline.now()
      pass.nextMs = Math.max(
        Math.min(pass.nextMs, nowMs + PASS_INTERVAL_MS),
        nowMs + pass.size * PAUSE_PER_WILL_MS,
      )
    }
  }

  async #handle(term: LeaderTerm, pass: Pass, page: readonly CoordinationEntry[]): Promise<void> {
    const { store, keys } = this.#context
    const read = readOnly(page.map(({ key }) => keys.session(keys.clientOfWill(key))))
    const records = resultOf(await term.read(store.transact(read))).results.map(ownershipOf)
    const decisions = page.flatMap((entry, index) => this.#decide(pass, entry, records[index]) ?? [])
    const { applied, revision } = await term.writeEach(decisions)
    const wills = applied.flatMap(({ due }) => due ?? [])
    await this.#publishAll(
      term,
      wills.map(due => ({ ...due, entry: { ...due.entry, modRevision: revision } })),
    )
  }

  /** Returns the write that marks or discards the will, or undefined if the will has to wait. */
  #decide(pass: Pass, entry: CoordinationEntry, record: StoredOwnership | undefined): Decision | undefined {
    const { keys, timeline, logger, liveness, isFromBackup } = this.#context
    const { key, value, modRevision } = entry
    const { nodeId, incarnation, atMs } = pass.note
    const compare = [isAtRevision(key, modRevision), isAbsent(keys.member(nodeId, incarnation))]
    const discard: Decision = { compare, success: [{ type: 'delete', key }] }
    const stored = decodeWill(value)
    if (stored === undefined) {
      logger.warn('dropped an unreadable will', { event: 'will.unreadable', key })
      return discard
    }
    const delayMs = delayMsOf(value)
    const clientId = keys.clientOfWill(key)
    // In a replaced store, a returning owner cannot otherwise tell a published will from one that the backup lacked.
    const notice = liveness.mayOwnUnknownSessions(nodeId)
      ? [put(keys.lostWillsOf(nodeId, incarnation) + clientId, ENDED_BY_LEADER)]
      : []
    const mark = (deadAtMs: number): CoordinationOperation[] => [put(key, marked(value, deadAtMs)), ...notice]

    if (record?.node !== nodeId || record.incarnation !== incarnation) {
      // The claim that has marked the will gets until the next pass to publish it.
      if (markedAtMs(value) !== undefined && modRevision > pass.previousRevision) return undefined
      if (
        record !== undefined &&
        delayMs > 0 &&
        this.#returnedBefore(pass.note, record, willDueMs(pass.note, stored.dueAtMs, delayMs))
      )
        return discard
      const deadAtMs = markedAtMs(value) ?? Math.min(atMs, record?.sinceMs ?? Infinity)
      return { compare, success: mark(deadAtMs), due: { entry, times: { claimedAtMs: 0, deadAtMs } } }
    }

    // The header of a journaled will makes a returning client wait for the failover, which publishes the will.
    const dueMs = Math.max(
      isLeftToJournal(value) ? pass.note.sinceMs + FAILOVER_GRACE_MS : -Infinity,
      this.#dueMs(pass.note, stored.dueAtMs, Math.min(delayMs, record.expiry * 1000)),
    )
    if (dueMs > timeline.now()) {
      pass.nextMs = Math.min(pass.nextMs, dueMs)
      return undefined
    }
    const endedAtMs = markedAtMs(value) ?? (isFromBackup(entry) ? record.sinceMs : atMs)
    const times = { claimedAtMs: record.sinceMs, deadAtMs: Math.max(endedAtMs, record.sinceMs) }
    const session = { key: keys.session(clientId), modRevision: record.modRevision }
    compare.push(isAtRevision(session.key, session.modRevision))
    if (record.expiry > 0) return { compare, success: mark(times.deadAtMs), due: { entry, times } }
    const lost = put(keys.lost(nodeId, incarnation, clientId), ENDED_BY_LEADER)
    return { compare, success: [...mark(times.deadAtMs), lost], due: { entry, times, record: session } }
  }

  /** A pending failover postpones a delayed will, because its client cannot return meanwhile. */
  #dueMs(note: DeathRecord, dueAtMs: number | undefined, delayMs: number): number {
    const dueMs = willDueMs(note, dueAtMs, delayMs)
    return dueMs === note.sinceMs ? dueMs : Math.max(dueMs, this.#context.deaths.postponedUntilMs(note))
  }

  /** True if the client resumed its session in time [MQTT-3.1.3-9]. Only a claim by release 0.2.0 or earlier leaves that undecided. */
  #returnedBefore({ atMs, sinceMs }: DeathRecord, record: StoredOwnership, dueMs: number): boolean {
    return (
      record.how !== 'clean' &&
      Math.min(this.#context.timeline.now(), sinceMs + record.sinceMs - atMs) < dueMs
    )
  }

  /** Publishes the wills that a leader of release 0.4.0 or earlier has moved to `firing/`. */
  async #publishFirings(term: LeaderTerm): Promise<void> {
    const { store, keys, clock, deaths } = this.#context
    const { entries } = await term.read(store.range(keys.firings))
    const wills = entries.slice(0, PAGE_SIZE).map(entry => {
      const incarnation = decodeWill(entry.value)?.id.incarnation
      const note = [...deaths.notes].find(death => death.incarnation === incarnation)
      return { entry, times: { claimedAtMs: 0, deadAtMs: note?.atMs ?? clock.wallNow() } }
    })
    await this.#publishAll(term, wills)
    this.#mayHaveFirings = entries.length > 0
  }

  /** Publishes the wills, then deletes those that were confirmed in time or can never be published. */
  async #publishAll(term: LeaderTerm, wills: readonly DueWill[]): Promise<void> {
    const done: DueWill[] = []
    const attempts = wills.map(async will => {
      if (await this.#publish(will)) done.push(will)
    })
    // A suspended node confirms no publication.
    await within(this.#context.clock, ACCEPTANCE_MS, Promise.all(attempts))
    const records = done.flatMap(({ record }) => record ?? []).map(deletionOf)
    const { applied } = await term.writeEach([...done.map(({ entry }) => deletionOf(entry)), ...records])
    this.stats.sessionsEnded += records.filter(deletion => applied.includes(deletion)).length
  }

  /** Returns false if the will must be retried later. Never rejects. */
  async #publish({ entry: { key, value }, times }: DueWill): Promise<boolean> {
    const { logger, keys, willPublisher } = this.#context
    if (isLeftToJournal(value)) return true
    const will = decodeWill(value)?.will
    if (will === undefined) {
      this.stats.leftOut++
      logger.warn(
        'the will of a dead node’s client is lost: it exceeded the size limit or the will budget of the coordination store',
        {
          event: 'will.lost',
          key,
          clientId: key.startsWith(keys.firings) ? undefined : keys.clientOfWill(key),
        },
      )
      return true
    }
    const publish = willPublisher()
    if (publish === undefined) return false
    try {
      this.stats.published++
      await publish(will, times)
      return true
    } catch (error) {
      logger.warn('could not publish a will; retrying later', {
        event: 'will.publish-failed',
        key,
        reason: errorMessage(error),
      })
      return false
    }
  }
}

const put = (key: string, value: Uint8Array): CoordinationOperation => ({ type: 'put', key, value })

function deletionOf({ key, modRevision }: Pick<CoordinationEntry, 'key' | 'modRevision'>): Decision {
  return { compare: [isAtRevision(key, modRevision)], success: [{ type: 'delete', key }] }
}
