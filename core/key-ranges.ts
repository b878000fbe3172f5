import type { KeyRange, Store, StorePage } from './ports/storage/store.ts'

/** Every key begins with an ASCII character. */
export const ALL_KEYS: KeyRange = { from: '\0', to: '\x7f' }

/** About a millisecond of work. */
export const PAGE_ROWS = 500

export function rangeOfKey(key: string): KeyRange {
  return { from: key, to: `${key}\0` }
}

export function isSingleKey({ from, to }: KeyRange): boolean {
  return to === `${from}\0`
}

/** `prefix` must end with an ASCII character. */
export function rangeOfPrefix(prefix: string): KeyRange {
  return {
    from: prefix,
    to: prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1),
  }
}

export function includes({ from, to }: KeyRange, key: string): boolean {
  return compareUtf8(from, key) <= 0 && compareUtf8(key, to) < 0
}

export function intersection(a: KeyRange, b: KeyRange): KeyRange | undefined {
  const from = compareUtf8(a.from, b.from) > 0 ? a.from : b.from
  const to = compareUtf8(a.to, b.to) < 0 ? a.to : b.to
  return compareUtf8(from, to) < 0 ? { from, to } : undefined
}

export function overlaps(a: KeyRange, b: KeyRange): boolean {
  return intersection(a, b) !== undefined
}

/** Yields the rows of a range in small pages. Unlike `pagesOf`, it does not read ahead. */
export async function* pagesIn(
  store: Pick<Store, 'page'>,
  { from, to }: KeyRange,
): AsyncGenerator<StorePage> {
  for (;;) {
    const page = await store.page(from, to, PAGE_ROWS)
    const last = page.at(-1)
    if (last === undefined) return
    yield page
    // A damaged key that is not UTF-8 can decode to a string that sorts before it.
    if (compareUtf8(last[0], from) < 0) return
    from = `${last[0]}\0`
  }
}

/** Like `pagesIn`, one row at a time, for the keys with an ASCII prefix. */
export async function* rowsUnder(
  store: Pick<Store, 'page'>,
  prefix: string,
): AsyncGenerator<StorePage[number]> {
  for await (const page of pagesIn(store, rangeOfPrefix(prefix))) yield* page
}

/** Orders strings as their UTF-8 bytes are ordered, which differs from UTF-16 order above U+FFFF. */
export function compareUtf8(a: string, b: string): number {
  const length = Math.min(a.length, b.length)
  for (let i = 0; i < length; i++) {
    const left = a.charCodeAt(i)
    const right = b.charCodeAt(i)
    if (left !== right) return rank(left) - rank(right)
  }
  return a.length - b.length
}

/** Moves surrogates, which stand for U+10000 and above, behind every other code unit. */
function rank(codeUnit: number): number {
  return codeUnit >= 0xd800 && codeUnit <= 0xdfff ? codeUnit + 0x10000 : codeUnit
}
