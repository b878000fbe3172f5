import type { ClientId } from '../../core/ids.ts'
import type { CleanWillJournal } from '../../core/ports/storage/clean-will-journal.ts'
import type { SessionRecord, WillRecord } from '../../core/ports/storage/session-journal.ts'
import type { JournalWriter } from './journal-writer.ts'
import { pagesOf } from './pages.ts'
import { decodeSession, decodeWill, encodeSession, encodeWill } from './session-record-codec.ts'

/** The rest of the key is the client id. A value is the length of a session record (4), that record, and a will record. */
export const CLEAN_WILLS_PREFIX = 'clean-will/'
const SESSION_AT = 4

export function storeCleanWillJournal(writer: JournalWriter): CleanWillJournal {
  const keyOf = (clientId: ClientId): string => CLEAN_WILLS_PREFIX + clientId
  return {
    put(session, will) {
      const key = keyOf(session.clientId)
      const record = encodeSession(key, session)
      const value = Buffer.concat([new Uint8Array(SESSION_AT), record, encodeWill(key, will)])
      value.writeUInt32BE(record.length)
      writer.write([{ type: 'put', key, value, isDeferrable: true }])
    },
    delete: clientId => void writer.write([{ type: 'del', key: keyOf(clientId), isDeferrable: true }]),
    async clear(onWill) {
      for await (const page of pagesOf(writer.reader, CLEAN_WILLS_PREFIX)) {
        for (const [key, value] of page) {
          const row = onWill && decodeRow(key, value)
          if (row !== undefined) onWill?.(...row)
        }
        writer.write(page.map(([key]) => ({ type: 'del', key })))
      }
    },
  }
}

/** Returns undefined for a damaged row. It is only a copy, so it must not prevent a start. */
function decodeRow(key: string, value: Uint8Array): [SessionRecord, WillRecord] | undefined {
  try {
    const willAt = SESSION_AT + Buffer.from(value).readUInt32BE()
    const clientId = key.slice(CLEAN_WILLS_PREFIX.length)
    const { session } = decodeSession(key, value.subarray(SESSION_AT, willAt), clientId)
    return [session, decodeWill(key, value.subarray(willAt))]
  } catch {
    return undefined
  }
}
