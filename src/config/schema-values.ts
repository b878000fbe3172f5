import { z } from 'zod'

/** The longest delay that `setTimeout` accepts. */
export const MS_MAX = 2 ** 31 - 1

/** Both bounds are inclusive. */
export function integer(min: number, max: number): z.ZodInt {
  return z.int().min(min).max(max)
}

export const milliseconds = integer(1, MS_MAX)

export const IDENTIFIER_EXPECTED = 'expected 1–64 of A-Z a-z 0-9 . _ -, a letter or digit first'

/** The name of a cluster, listener or webhook. */
export const identifier = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/, IDENTIFIER_EXPECTED)
