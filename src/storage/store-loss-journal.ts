import type { LossJournal, LossRecord } from '../../core/ports/storage/loss-journal.ts'
import type { JournalWriter } from './journal-writer.ts'
import { pagesOf } from './pages.ts'
import { hasValidChecksum, sealBody, unsealBody } from './record-seal.ts'

/** The rest of the key is the record's id, and the value is its JSON. Release 0.7.0 replicates these rows, and otherwise ignores them. */
export const LOSSES_PREFIX = 'seen-losses/'

export function storeLossJournal(writer: JournalWriter): LossJournal {
  return {
    async *load() {
      for await (const page of pagesOf(writer.reader, LOSSES_PREFIX))
        for (const [key, value] of page)
          if (hasValidChecksum(key, value))
            yield JSON.parse(unsealBody(key, value, 'loss record').toString()) as LossRecord
    },
    put(record) {
      const key = LOSSES_PREFIX + record.id
      writer.putAtBatchEnd(key, () => sealBody(key, 'loss record', Buffer.from(JSON.stringify(record))))
    },
    delete: id => writer.cancelAndDelete(LOSSES_PREFIX + id),
  }
}
