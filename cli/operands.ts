/**
 * Makes the operands after `--` count like those before it. yargs would neither assign them to positionals nor report them, so they are
 * given to it as ordinary operands, with a prefix that keeps them from being read as flags.
 */
import type { Argv } from 'yargs'

/** No argument of a process can contain this character. */
const PREFIX = '\0'
/** Takes the place of `--`, so that a flag before it cannot take an operand as its value. */
const SEPARATOR = 'end-of-options'

export function markOperands(args: readonly string[]): string[] {
  const index = args.indexOf('--')
  if (index === -1) return [...args]
  return [...args.slice(0, index), `--${SEPARATOR}`, ...args.slice(index + 1).map(arg => PREFIX + arg)]
}

/** Undoes `markOperands` once the positionals are assigned, and before they are validated. */
export function withMarkedOperands(yargs: Argv): Argv {
  return yargs
    .option(SEPARATOR, { type: 'boolean', hidden: true })
    .middleware((argv: Record<string, unknown>) => {
      for (const [name, value] of Object.entries(argv)) argv[name] = unmarked(value)
    }, true)
}

function unmarked(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(unmarked)
  return typeof value === 'string' && value.startsWith(PREFIX) ? value.slice(PREFIX.length) : value
}
