import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Publication, RetainedStamp } from '../../../core/publication.ts'
import { isTombstone, wholeOf } from '../../../core/retained/retained-entry.ts'

/** The last change of a node's retained messages. A write is stored first, so its deliveries find it here without a lookup. */
export class LatestChange {
  #stamp: RetainedStamp | undefined
  #replaced: Publication | undefined

  record(before: RetainedEntry | undefined, after: RetainedEntry | undefined): void {
    this.#stamp = after?.stamp
    this.#replaced = before === undefined || isTombstone(before) ? undefined : wholeOf(before)
  }

  /** True if the write is the last change. It is then its topic's stored one. */
  is({ stamp }: Publication): boolean {
    return stamp !== undefined && stamp === this.#stamp
  }

  /** Returns the message that the write has replaced, if the write is the last change and that message's payload was in memory. */
  replacedBy(write: Publication): Publication | undefined {
    return this.is(write) ? this.#replaced : undefined
  }
}
