import type { Options } from 'yargs'
import type { Parameter } from '../../../sim/parameters.ts'
import { TEXT } from '../../define-command.ts'

/**
 * Turns simulator parameters into command-line options. Values stay strings, so that the command can validate them
 * together. `derivedDefaults` describes, by flag, the defaults that the command calculates.
 */
export function parameterOptions(
  parameters: Readonly<Record<string, Parameter>>,
  group: string,
  flagOf: (name: string) => string,
  derivedDefaults: Readonly<Record<string, string>> = {},
): Record<string, Options> {
  const options: Record<string, Options> = {}
  for (const [name, { value, describe }] of Object.entries(parameters)) {
    const flag = flagOf(name)
    options[flag] = { ...TEXT, group, describe, defaultDescription: derivedDefaults[flag] ?? String(value) }
  }
  return options
}

export function givenFlags(argv: Readonly<Record<string, unknown>>): ReadonlyMap<string, string> {
  return new Map(
    Object.entries(argv).filter((entry): entry is [string, string] => typeof entry[1] === 'string'),
  )
}
