import type { Store, StorePage } from '../../core/ports/storage/store.ts'
import { rangeOfPrefix } from '../../core/key-ranges.ts'

/** Rows per page: a few milliseconds of decoding. */
const PAGE_ROWS = 2000

/**
 * Reads all rows under an ASCII `prefix` in key order, fetching the next page while the caller works on the current one. Unlike
 * `rowsUnder` it costs no promise per row. The pages are not one snapshot.
 */
export async function* pagesOf(store: Pick<Store, 'page'>, prefix: string): AsyncGenerator<StorePage, void> {
  const end = rangeOfPrefix(prefix).to
  let next = store.page(prefix, end, PAGE_ROWS)
  for (;;) {
    const page = await next
    const last = page.at(-1)
    if (last === undefined) return
    next = store.page(`${last[0]}\0`, end, PAGE_ROWS)
    // Prevents an unhandled rejection if the caller stops reading; otherwise the next `await` reports the error.
    next.catch(() => undefined)
    yield page
  }
}
