import type { Argv } from 'yargs'
import { PARSER_CONFIGURATION } from './parser-configuration.ts'

/** A flag that can be repeated, with one value each time. */
export const LIST = { type: 'string', array: true, nargs: 1 } as const

/** Lets the flags in `lists` be repeated. Any other repeated flag takes its last value, as in all commands. */
export function withLists<T>(yargs: Argv<T>, lists: readonly string[]): Argv<T> {
  const withRepeats = { ...PARSER_CONFIGURATION, 'duplicate-arguments-array': true }
  return yargs.parserConfiguration(withRepeats).middleware((argv: Record<string, unknown>) => {
    for (const [name, value] of Object.entries(argv))
      if (name !== '_' && !lists.includes(name) && Array.isArray(value)) argv[name] = value.at(-1)
  }, true)
}
