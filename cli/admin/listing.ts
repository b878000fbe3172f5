/** The parts that commands with paginated listings share. */
import type { InferredOptionTypes } from 'yargs'
import { TEXT } from '../define-command.ts'
import { withProgress } from '../waiting.ts'
import type { AdminClient } from './admin-client.ts'
import { wholeNumber } from './admin-options.ts'
import type { ListingPage } from '../../src/schemas/admin/common-schemas.ts'
import type { Operation } from '../../src/schemas/admin/operation.ts'

export const LIMIT_MAX = 1_000_000
export const PAGE_MAX = 1000

export const LISTING_OPTIONS = {
  limit: { ...TEXT, describe: 'number of rows after which the listing stops; 100 by default' },
  next: { ...TEXT, describe: 'cursor of the next page, as printed by the previous one' },
} as const

/** Fetches pages until there are `--limit` items or none are left, and returns them as one page. */
export function fetchListing<Query extends object, View extends ListingPage>(
  client: AdminClient,
  operation: Operation<Query, View>,
  query: NoInfer<Query>,
  argv: InferredOptionTypes<typeof LISTING_OPTIONS>,
): Promise<View> {
  const field = operation.items as keyof View
  const wanted = wholeNumber('limit', argv.limit ?? '100', 1, LIMIT_MAX)
  const limit = Math.min(PAGE_MAX, wanted)
  const items: unknown[] = []
  const fetchAll = async (): Promise<View> => {
    let unresponsive: string[] = []
    let outdated: string[] | undefined
    for (let { next } = argv; ;) {
      const page = await client.call(operation, { ...query, limit, next })
      items.push(...(page[field] as unknown[]))
      unresponsive = [...new Set([...unresponsive, ...(page.unresponsive ?? [])])]
      outdated ??= page.outdated
      if (page.next === null || items.length >= wanted)
        return {
          ...page,
          [field]: items,
          outdated,
          ...(unresponsive.length > 0 && { unresponsive }),
        }
      next = page.next
    }
  }
  return withProgress(() => `the listing: ${items.length} found so far`, fetchAll())
}

/** Returns the lines that follow a listing which has more pages or lacks some nodes. */
export function listingNotes({ next, unresponsive = [], outdated = [] }: ListingPage): string[] {
  return [
    next !== null && `there are more: --limit N shows more per page, --next ${next} shows the next page`,
    unresponsive.length > 0 &&
      `the list is incomplete: ${unresponsive.join(', ')} did not respond; run the command again`,
    outdated.length > 0 && `the list is incomplete: ${outdated.join(', ')} must be upgraded for this listing`,
  ].flatMap(note => (note === false ? [] : ['', note]))
}
