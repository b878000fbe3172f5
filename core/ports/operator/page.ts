/**
 * One page of a listing. An item that matches throughout the listing appears on exactly one page; one created or
 * removed meanwhile may be missing. A page may be short or empty even if more pages follow.
 */
export interface Page<Item> {
  readonly items: readonly Item[]
  /** Single-use cursor of the next page; undefined on the last page. */
  readonly next: string | undefined
}
