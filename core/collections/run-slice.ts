/**
 * Continues a long iteration for one slice, so that it does not block the event loop. `visit` may return the steps that its item took;
 * the default is one. Returns true if the iteration has ended.
 */
export function runSlice<Item>(
  items: Iterator<Item, unknown>,
  stepsMax: number,
  visit: (item: Item) => number | void,
): boolean {
  for (let steps = 0; steps < stepsMax;) {
    const next = items.next()
    if (next.done === true) return true
    steps += visit(next.value) ?? 1
  }
  return false
}
