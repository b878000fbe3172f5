import createParser, { type Argv, type Options } from 'yargs'
import { configKeys, type ConfigKey } from '../src/config/config-keys.ts'
import type { ConfigSources } from '../src/config/load-config.ts'
import { applyBooleanValues, joinBooleanValues } from './boolean-flags.ts'
import { containerStartArguments, defaultConfigFile } from './container.ts'
import { CONFIG_OPTION, PARSER_CONFIGURATION } from './define-command.ts'
import { io } from './io.ts'

export const CONFIG_KEYS_HEADING = 'Configuration keys'

/** Adds a hidden flag for every configuration key. Non-boolean values stay strings, so that the loader validates all sources alike. */
export function addHiddenConfigFlags<T>(yargs: Argv<T>): Argv<T> {
  yargs.options(Object.fromEntries(configKeys().map(key => [key.path, optionOf(key)])))
  return yargs
}

/**
 * Adds a flag for every configuration key. The help lists the keys only if `isListed`. Set it only when the help was asked for, because
 * yargs formats the help on every run and the list takes it half a second.
 */
export function addConfigFlags<T>(yargs: Argv<T>, isListed = false): Argv<T> {
  return addHiddenConfigFlags(yargs).epilogue(
    isListed
      ? configHelp(configKeys())
      : `${CONFIG_KEYS_HEADING} are flags too, such as --log.level debug; grapevine start --help lists them.`,
  )
}

function optionOf({ kind }: ConfigKey): Options {
  const isBoolean = kind === 'boolean'
  return { type: isBoolean ? 'boolean' : 'string', requiresArg: !isBoolean, hidden: true }
}

/** Renders the help text for the configuration keys. Columns are separated by tabs, which yargs aligns. */
function configHelp(keys: readonly ConfigKey[]): string {
  const lines = [
    `${CONFIG_KEYS_HEADING}, also settable in a file or environment variables (see grapevine config print).`,
    'Durations and sizes may have a unit, as in 10s, 7d, 1GB or 512MiB:',
  ]
  let section: string | undefined
  for (const key of keys) {
    const [first] = key.path.split('.')
    if (first !== section) lines.push('', `${first}:`)
    section = first
    lines.push(helpLine(`--${key.path}`, key))
    lines.push(...key.items.map(item => helpLine(`    ${item.path}`, item)))
  }
  return lines.join('\n')
}

function helpLine(
  name: string,
  { kind, unit, description, choices, defaultValue: value }: ConfigKey,
): string {
  const type = choices === undefined ? (unit ?? kind) : 'choice'
  const values = choices === undefined ? '' : ` (${choices.join(', ')})`

  const otherwise = value === undefined || value === '' ? '' : `  [${describe(value)}]`
  return `  ${name} <${type}>\t  ${description}${values}${otherwise}`
}

/** Returns the configuration flags given on the command line, by key. */
export function configFlags(argv: Readonly<Record<string, unknown>>): Record<string, string | boolean> {
  const flags: Record<string, string | boolean> = {}
  for (const { path } of configKeys()) {
    const value = argv[path]
    if (typeof value === 'string' || typeof value === 'boolean') flags[path] = value
  }
  return flags
}

/**
 * Returns a command's configuration sources: `file`, the environment, and the flags in `argv`. Without `file`, a command in a container
 * takes the file and the flags that the container's node was started with.
 */
export function configSources(file: string | undefined, argv: object): ConfigSources {
  const started = file === undefined ? parseStartArguments(containerStartArguments()) : {}
  return {
    file: file ?? started.config ?? defaultConfigFile(),
    env: io().env,
    flags: { ...configFlags(started), ...configFlags({ ...argv }) },
  }
}

function parseStartArguments(args: readonly string[] | undefined): { config?: string | undefined } {
  if (args === undefined) return {}
  const joined = joinBooleanValues(args)
  const argv = addHiddenConfigFlags(createParser(joined))
    .option('config', CONFIG_OPTION)
    .parserConfiguration(PARSER_CONFIGURATION)
    .parseSync()
  applyBooleanValues(joined, argv)
  return argv
}

function describe(value: unknown): string {
  return Array.isArray(value) ? value.join(',') || 'none' : String(value)
}
