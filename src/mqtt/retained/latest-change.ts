import type { RetainedEntry, RetainedJournal } from '../../../core/ports/retained.ts'
import type { Publication, RetainedStamp } from '../../../core/publication.ts'
import {
  compareStamps,
  isAbsent,
  isTombstone,
  wholeOf,
  withOwnPayload,
} from '../../../core/retained/retained-entry.ts'
import { entryOf } from './retained-entries.ts'

/** The last change of a node's retained messages. A write is stored first, so its deliveries find it here without a lookup. */
export class LatestChange {
  readonly #journal: Pick<RetainedJournal, 'readSync'>
  #stamp: RetainedStamp | undefined
  /** It may lack its payload until `replacedBy` is called. */
  #replaced: Publication | undefined

  constructor(journal: Pick<RetainedJournal, 'readSync'>) {
    this.#journal = journal
  }

  record(before: RetainedEntry | undefined, after: RetainedEntry | undefined): void {
    this.#stamp = after?.stamp
    this.#replaced = before === undefined || isTombstone(before) ? undefined : (wholeOf(before) ?? before)
  }

  /** True if the write is the last change. It is then its topic's stored one. */
  is({ stamp }: Pick<Publication, 'stamp'>): boolean {
    return stamp !== undefined && stamp === this.#stamp
  }

  /** True if the write is the last change, and its topic had no message. */
  hasAdded(write: Publication): boolean {
    return this.is(write) && this.#replaced === undefined
  }

  /**
   * Returns the message that the write has replaced, if the write is the last change. If this node lacks that message's payload, returns a
   * copy of the write instead, so that a replay does not omit the topic.
   */
  replacedBy(write: Publication): Publication | undefined {
    const replaced = this.#replaced
    if (!this.is(write) || replaced === undefined) return undefined
    this.#replaced =
      wholeOf(replaced) ?? this.#read(replaced as RetainedEntry) ?? copyOf(write as RetainedEntry)
    return this.#replaced
  }

  /** True if the last change is known to have replaced this payload. A deletion has an empty one. */
  hasReplaced(payload: Uint8Array): boolean {
    const replaced = this.#replaced
    if (replaced === undefined) return payload.length === 0
    const whole = wholeOf(replaced) ?? this.#read(replaced as RetainedEntry)
    return whole !== undefined && Buffer.compare(whole.payload, payload) === 0
  }

  /** The read is synchronous, because the write's commit overwrites the row. */
  #read(entry: RetainedEntry): RetainedEntry | undefined {
    const row = isAbsent(entry) ? undefined : this.#journal.readSync(entry.topic)
    return row !== undefined && !isAbsent(row) && compareStamps(row.stamp, entry.stamp) === 0
      ? row
      : undefined
  }
}

function copyOf(write: RetainedEntry): RetainedEntry | undefined {
  return isTombstone(write) ? undefined : withOwnPayload(entryOf(write, write.stamp))
}
