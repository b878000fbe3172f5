import type { NoteFile } from '../../core/ports/note-file.ts'
import type { EventLoss } from '../../core/ports/storage/webhook-journal.ts'

/**
 * Reads the file in which releases up to 0.7.0 counted the events that they had not delivered. Returns the losses by webhook name, or
 * undefined if there is no such file. Damaged content is ignored.
 */
export async function readLossFile(file: NoteFile): Promise<(readonly [string, EventLoss])[] | undefined> {
  const text = await file.read()
  if (text === undefined) return undefined
  try {
    return Object.entries(JSON.parse(text) as Record<string, EventLoss>).filter(
      ([, { count, isEstimate }]) => Number.isSafeInteger(count) && typeof isEstimate === 'boolean',
    )
  } catch {
    return []
  }
}
