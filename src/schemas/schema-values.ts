import { z } from 'zod'
import { isPlaceholder } from '../../core/placeholder.ts'
import { topicFilterFault } from '../../core/topic.ts'

/** The longest delay that `setTimeout` accepts. */
export const MS_MAX = 2 ** 31 - 1

/** Both bounds are inclusive. */
export function integer(min: number, max: number): z.ZodInt {
  return z.int().min(min).max(max)
}

export const milliseconds = integer(1, MS_MAX)

/** A section of the configuration that may be left out, in which case its keys have their defaults. */
export function section<Shape extends z.ZodRawShape>(shape: Shape) {
  const schema = z.strictObject(shape)
  return schema.prefault({} as never)
}

export const IDENTIFIER_EXPECTED = 'expected 1–64 of A-Z a-z 0-9 . _ -, a letter or digit first'

/** The name of a cluster, listener or webhook. */
export const identifier = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/, IDENTIFIER_EXPECTED)

/** A topic filter that is not shared. */
export function topicFilter(levelsMax: number): z.ZodString {
  return z.string().superRefine((filter, context) => {
    const fault = topicFilterFault(filter, levelsMax)
    if (fault !== undefined) context.addIssue({ code: 'custom', message: `the topic filter ${fault}` })
  })
}

/**
 * A token or secret, which must not be an unexpanded placeholder. `variable` is the environment variable that sets the key. `secretsOf`
 * returns the parts of the value to check.
 */
export function secretText(variable: string, secretsOf = (text: string) => [text]): z.ZodString {
  return z.string().refine(text => !secretsOf(text).some(isPlaceholder), {
    abort: true,
    error: `is a placeholder; ${notExpanded(variable)}`,
  })
}

export function notExpanded(variable: string): string {
  return `variables in the configuration are not expanded, so remove the key and set ${variable} to the real value`
}

/** Returns a `<name>=<value>` entry and its value. */
export function entryAndValue(entry: string): string[] {
  return [entry, entry.slice(entry.indexOf('=') + 1)]
}

export const RULES_MAX = 200
export const ruleName = z.string().regex(/^[A-Za-z0-9][\w.-]{0,63}$/, IDENTIFIER_EXPECTED)
