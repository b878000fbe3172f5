/**
 * Handles a dead incarnation's wills whose sessions were claimed again or ended before the leader processed them.
 *
 * A claim deletes such a will or removes its delay (`PreviousWills`), so a will without a delay is published. A claim by release 0.2.0 or
 * earlier leaves the will unchanged, and only the latest claim is then known. That will is published if it was due before the client
 * reconnected, or if the session has ended (by Clean Start, or its record is gone) [MQTT-3.1.2-8]. Otherwise the client returned in time
 * and the will is discarded [MQTT-3.1.3-9].
 */
import type { ClientId } from '../../core/ids.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { Timeline } from '../../core/timeline.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { willDueMs, type DeathRecord } from './leader-deaths.ts'
import type { LeaderTerm } from './leader-term.ts'
import { VERDICTS_MAX, type LeaderWills, type Verdict } from './leader-wills.ts'
import { decodeOwnership, type StoredOwnership } from '../records/session-record.ts'
import { entryOf, isAbsent, isAtRevision, readOnly, resultOf } from '../store/store-calls.ts'
import { decodeWill } from '../records/will-record.ts'

interface LeftoversContext extends Pick<CoordinationContext, 'store' | 'keys'> {
  readonly timeline: Pick<Timeline, 'now'>
  readonly wills: LeaderWills
}

/** Pause after each page: at most 600 wills are examined per second. */
const PAUSE_MS = 100

export class LeaderLeftovers {
  readonly #context: LeftoversContext

  constructor(context: LeftoversContext) {
    this.#context = context
  }

  /** Handles the wills of sessions the dead incarnation no longer owns. Returns how many of its wills remain. */
  async run(term: LeaderTerm, note: DeathRecord): Promise<number> {
    const { store, keys, wills } = this.#context
    const { entries } = await term.read(store.range(keys.willsOf(note.nodeId, note.incarnation)))
    let left = entries.length
    for (let at = 0; at < entries.length; at += VERDICTS_MAX) {
      const page = entries.slice(at, at + VERDICTS_MAX)
      const records = await this.#readRecords(term, page)
      const verdicts = page.flatMap((will, index) => this.#judge(note, will, records[index]) ?? [])
      if (verdicts.length > 0) left -= (await wills.apply(term, verdicts)).length
      await term.pause(PAUSE_MS)
    }
    return left
  }

  /** Returns the clients that have a will stored under the dead incarnation. */
  async clientsWithWills(term: LeaderTerm, note: DeathRecord): Promise<readonly ClientId[]> {
    const { store, keys } = this.#context
    const { entries } = await term.read(store.range(keys.willsOf(note.nodeId, note.incarnation)))
    return entries.map(({ key }) => keys.clientOfWill(key))
  }

  async #readRecords(
    term: LeaderTerm,
    page: readonly CoordinationEntry[],
  ): Promise<(CoordinationEntry | undefined)[]> {
    const { store, keys } = this.#context
    const read = readOnly(page.map(({ key }) => keys.session(keys.clientOfWill(key))))
    return resultOf(await term.read(store.transact(read))).results.map(entryOf)
  }

  #judge(
    note: DeathRecord,
    will: CoordinationEntry,
    entry: CoordinationEntry | undefined,
  ): Verdict | undefined {
    const { nodeId, incarnation } = note
    const record = entry && decodeOwnership(entry)
    if (record?.node === nodeId && record.incarnation === incarnation) return undefined
    const compare = [
      isAtRevision(will.key, will.modRevision),
      isAbsent(this.#context.keys.member(nodeId, incarnation)),
    ]
    const kept = decodeWill(will.value)
    const delayMs = (kept?.will?.delaySeconds ?? 0) * 1000
    const isInTime =
      record !== undefined &&
      record.how !== 'clean' &&
      delayMs > 0 &&
      this.#returnedMs(note, record) < willDueMs(note, kept?.dueAtMs, delayMs)
    if (!isInTime) return { compare, operations: [], will }
    return { compare, operations: [{ type: 'delete', key: will.key }], will: undefined }
  }

  /** When the client reconnected, by `Timeline.now`, estimated from the wall clock times of the death and of the latest claim. */
  #returnedMs({ atMs, sinceMs }: DeathRecord, record: StoredOwnership): number {
    return Math.min(this.#context.timeline.now(), sinceMs + record.sinceMs - atMs)
  }
}
