/** Like `Iterator.concat`, which the TypeScript version that ESLint needs does not declare. */
export function* chain<T>(first: Iterable<T>, second: Iterable<T>): Iterable<T> {
  yield* first
  yield* second
}
