const THREE_DIGITS = Array.from({ length: 1000 }, (_, value) => String(value).padStart(3, '0'))

/**
 * Like `String`, for a non-negative safe integer that changes with every message, such as a queue position.
 *
 * V8 keeps the result of `String(number)` in a cache, where it survives minor garbage collections and is promoted. This function converts
 * only the thousands, which rarely change and are found in that cache.
 */
export function decimal(value: number): string {
  if (value < 1000) return `${value}`
  const low = value % 1000
  return `${(value - low) / 1000}${THREE_DIGITS[low]}`
}
