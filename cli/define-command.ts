/** The building blocks of a command's yargs definition. */
import type { ArgumentsCamelCase, Argv, CommandModule } from 'yargs'

interface Command<Arguments> extends Pick<CommandModule, 'command' | 'aliases' | 'describe'> {
  readonly builder: (yargs: Argv, isHelpWanted: boolean) => Argv<Arguments> | Promise<Argv<Arguments>>
  readonly handler: (argv: ArgumentsCamelCase<Arguments>) => Promise<void>
}

/** Gives the handler's arguments the types of the options that the builder declares. */
export function defineCommand<Arguments>(command: Command<Arguments>): CommandModule<object, Arguments> {
  return command as CommandModule<object, Arguments>
}

export type ArgumentsOf<Module> = Module extends CommandModule<object, infer Arguments> ? Arguments : never

/** The arguments that a function which adds options declares. */
export type OptionsOf<Builder> = Builder extends (...args: never[]) => Argv<infer Options> ? Options : never

/** yargs settings: values are not converted to numbers, and a repeated flag takes its last value. */
export const PARSER_CONFIGURATION = {
  'dot-notation': false,
  'camel-case-expansion': false,
  'duplicate-arguments-array': false,
  'parse-numbers': false,
  'parse-positional-numbers': false,
} as const

/** The base of an option that requires a value. The value stays a string, for the command to parse. */
export const TEXT = { type: 'string', requiresArg: true } as const

/** The base of an option that can be repeated, with one value each time. Name it in `withLists` too. */
export const LIST = { type: 'string', array: true, nargs: 1 } as const

export const CONFIG_OPTION = { ...TEXT, alias: 'c', describe: 'configuration file (YAML)' } as const

export const JSON_OPTION = toggle('print one JSON document to stdout')

/** Returns a boolean option that is off by default. */
export function toggle(describe: string) {
  return { type: 'boolean', default: false, describe } as const
}

export function requiredText(describe: string) {
  return { type: 'string', demandOption: true, describe } as const
}

/** Lets the flags in `lists` be repeated. Any other repeated flag takes its last value, as in all commands. */
export function withLists<T>(yargs: Argv<T>, lists: readonly string[]): Argv<T> {
  const withRepeats = { ...PARSER_CONFIGURATION, 'duplicate-arguments-array': true }
  return yargs.parserConfiguration(withRepeats).middleware((argv: Record<string, unknown>) => {
    for (const [name, value] of Object.entries(argv))
      if (name !== '_' && !lists.includes(name) && Array.isArray(value)) argv[name] = value.at(-1)
  }, true)
}
