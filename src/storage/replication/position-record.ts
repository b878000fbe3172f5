import type { Incarnation } from '../../../core/ids.ts'
import type { Store, StoreOperation } from '../../../core/ports/storage/store.ts'
import type { DiskPosition, HistoryGap } from '../../../core/store-position.ts'
import { BODY_AT, bodyEnd, hasValidChecksum, sealBody } from '../record-seal.ts'
import type { ChangeLog } from './change-log.ts'

const KEY = 'disk-position'
/** The gaps are part of the member record, so their number is limited. */
const GAPS_MAX = 8

interface StoredPosition extends DiskPosition {
  /** Set while the incarnation runs, and `number` is not kept up to date: the change log's entries of this run have it. */
  readonly run?: string
  readonly gaps: readonly HistoryGap[]
}

const EMPTY: StoredPosition = { incarnation: 0, number: 0, isClosed: false, gaps: [] }

/** The row that holds the position of a node's own store (PROTOCOL 16.15). It is written only when the node starts and stops. */
export class PositionRecord {
  readonly atStart: DiskPosition
  gaps: readonly HistoryGap[]
  readonly #run: string
  #stored: StoredPosition
  #isChanged = true

  private constructor({ incarnation, number, isClosed, run, gaps }: StoredPosition, log: ChangeLog) {
    const last = log.lastLoaded
    const isLogged = last !== undefined && last.run === run
    this.atStart = { incarnation, number: isLogged ? last.sequence : number, isClosed }
    this.#run = log.run
    this.#stored = { ...this.atStart, gaps }
    this.gaps = gaps
  }

  /** A missing or corrupt row gives the position of an empty store, which is behind every replica. */
  static async load(store: Pick<Store, 'get'>, log: ChangeLog): Promise<PositionRecord> {
    const value = await store.get(KEY)
    if (value === undefined || !hasValidChecksum(KEY, value)) return new PositionRecord(EMPTY, log)
    const json = new TextDecoder().decode(value.subarray(BODY_AT, bodyEnd(value)))
    return new PositionRecord(JSON.parse(json) as StoredPosition, log)
  }

  /**
   * Records that the node starts from `atStart`, although a replica may be ahead of it. Every replica is ahead of a damaged store. Call
   * before joining.
   */
  addGap(isDamaged = false): void {
    const { incarnation, number } = isDamaged ? EMPTY : this.atStart
    this.gaps = [...this.gaps, { incarnation, number }].slice(-GAPS_MAX)
  }

  begin(incarnation: Incarnation): void {
    this.gaps = this.gaps
      .map(gap => ({ resumedBy: incarnation, ...gap }))
      // Data that was restored into another coordination store can name incarnations that have yet to be allocated there.
      .filter(({ resumedBy }) => resumedBy <= incarnation)
    this.#stored = { incarnation, number: 0, isClosed: false, run: this.#run, gaps: this.gaps }
    this.#isChanged = true
  }

  /** Records that batch `number` was the incarnation's last. Does nothing before `begin`. */
  end(number: number): void {
    const { incarnation, run, gaps } = this.#stored
    if (run === undefined) return
    this.#stored = { incarnation, number, isClosed: true, gaps }
    this.#isChanged = true
  }

  /** Returns the row if it has changed since the last call. The caller must write it. */
  takeWrite(): StoreOperation | undefined {
    if (!this.#isChanged) return undefined
    this.#isChanged = false
    const body = Buffer.from(JSON.stringify(this.#stored))
    return { type: 'put', key: KEY, value: sealBody(KEY, 'disk position', body) }
  }
}
