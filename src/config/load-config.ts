import { isDeepStrictEqual } from 'node:util'
import { configError, type GrapevineError } from '../../core/errors.ts'
import { counted } from '../../core/plural.ts'
import { EMPTY_SECTION, readConfigFile } from './sources/config-file.ts'
import { configKeys, valueAt, type ConfigKey } from './config-keys.ts'
import { coerce, coerceParsed, show, unknownKey, valueFaults } from './config-value.ts'
import { crossFieldFaults } from './cross-field-rules.ts'
import type { ConfigFault } from './listener-rules.ts'
import { unknownVariables, withoutClientToken } from './sources/environment.ts'
import { configSchema, type NodeConfig } from './schema.ts'

/** Once this many faults are collected, further unknown keys in a file are not reported. */
const UNKNOWN_KEYS_MAX = 100

/** Sources in order of precedence: flags, environment, file, presets, schema defaults. */
export interface ConfigSources {
  /** Path of a YAML file. */
  readonly file?: string | undefined
  readonly env: Readonly<Record<string, string | undefined>>
  /** Raw flag values by dotted key; lists are comma-separated. */
  readonly flags: Readonly<Record<string, string | boolean | undefined>>
  /** Flag names for messages, where a command uses a flag other than `--<key>`: `mqtt.port` → `--port`. */
  readonly flagNames?: ReadonlyMap<string, string>
  /** A command's own defaults, by dotted key. */
  readonly presets?: Readonly<Record<string, unknown>>
}

/**
 * `origins` gives the source of each dotted key's value, such as `flag --mqtt.port`, `file x.yaml line 3` or `default`.
 */
export interface LoadedConfig {
  readonly config: NodeConfig
  readonly origins: ReadonlyMap<string, string>
}

/** A configuration whose keys are individually valid, with one message per violated cross-field rule. */
export interface ResolvedConfig extends LoadedConfig {
  readonly crossFaults: readonly string[]
}

interface SourcedValue {
  readonly value: unknown
  readonly origin: string
}

/** Throws CONFIG_INVALID with one line per fault, giving its key and source, or CONFIG_FILE_UNREADABLE. */
export async function loadConfig(sources: ConfigSources): Promise<LoadedConfig> {
  const { config, origins, crossFaults } = await resolveConfig(sources)
  if (crossFaults.length > 0) throw invalidConfig(crossFaults)
  return { config, origins }
}

/** Like `loadConfig`, but if all faults are cross-field faults, returns them instead of throwing, so that the values can be printed. */
export async function resolveConfig(sources: ConfigSources): Promise<ResolvedConfig> {
  const keys = configKeys()
  const faults: string[] = []
  const values = new Map<string, unknown>()
  const origins = new Map<string, string>()
  const invalidPaths = new Set<string>()

  const fromFile = await fileValues(sources.file, keys, faults)
  const hasOperator = ['admin.token', 'admin.operators'].some(path => differs(fromFile.get(path), []))
  const env = hasOperator ? withoutClientToken(sources.env) : sources.env
  for (const [path, { value }] of fromFile) if (value === EMPTY_SECTION) values.set(path, {})
  for (const key of keys) {
    const candidates = [
      ...givenValues(key, { ...sources, env }, fromFile),
      ...presetValue(sources.presets, key.path),
    ]
    // An overridden value is validated too, because it takes effect once the override is removed.
    for (const { value, origin } of candidates) {
      const found = valueFaults(key, value)
      if (found.length === 0) continue
      faults.push(...found.map(fault => `${key.path} (${origin}): ${fault}`))
      invalidPaths.add(key.path)
    }
    const winner = candidates[0] ?? { value: key.defaultValue, origin: 'default' }
    values.set(key.path, invalidPaths.has(key.path) ? key.defaultValue : winner.value)
    origins.set(key.path, winner.origin)
  }
  faults.push(...unknownVariables(sources.env, keys))

  const config = configSchema.parse(nest(values))
  const crossFaults = crossFieldFaults(config, faults.length === 0)
    .filter(({ path }) => !invalidPaths.has(path))
    .map(fault => describeCross(fault, origins))
  if (faults.length > 0) throw invalidConfig([...faults, ...crossFaults])
  return { config, origins, crossFaults }
}

/** Reads only the `connectors` list of a file. Throws like `loadConfig`. */
export async function loadConnectors(file: string): Promise<NodeConfig['connectors']> {
  const keys = configKeys()
  const key = keys.find(({ path }) => path === 'connectors') as ConfigKey
  const found = (await fileValues(file, keys, [])).get(key.path)
  if (found === undefined) return []
  const faults = valueFaults(key, found.value)
  const connectors = faults.length === 0 ? configSchema.shape.connectors.parse(found.value) : []
  for (const [name, same] of Map.groupBy(connectors, one => one.name))
    if (same.length > 1) faults.push(`${name}: duplicate name`)
  if (faults.length > 0) throw invalidConfig(faults.map(fault => `${key.path} (${found.origin}): ${fault}`))
  return connectors
}

/** Reads only the `rules` list of a file. A missing list is an error, so that the wrong file cannot delete all rules. */
export async function loadRules(file: string): Promise<NodeConfig['rules']> {
  const keys = configKeys()
  const key = keys.find(({ path }) => path === 'rules') as ConfigKey
  const found = (await fileValues(file, keys, [])).get(key.path)
  if (found === undefined) throw invalidConfig([`${file} has no rules list; rules: [] deletes all rules`])
  const faults = valueFaults(key, found.value)
  if (faults.length > 0) throw invalidConfig(faults.map(fault => `${key.path} (${found.origin}): ${fault}`))
  return configSchema.shape.rules.parse(found.value)
}

/** Returns those of `paths` for which the file has a value that differs from the loaded one, because a flag or variable overrides it. */
export async function overriddenKeys(
  file: string | undefined,
  config: NodeConfig,
  paths: readonly string[],
): Promise<string[]> {
  const fromFile = await fileValues(file, configKeys(), [])
  return paths.filter(path => differs(fromFile.get(path), valueAt(config, path)))
}

/** True if a value is given and is not `other`. */
function differs(given: SourcedValue | undefined, other: unknown): boolean {
  return given !== undefined && !isDeepStrictEqual(given.value, other)
}

export function invalidConfig(faults: readonly string[]): GrapevineError {
  const title = `the configuration has ${counted(faults.length, 'error')}:`
  return configError([title, ...faults].join('\n  '))
}

function describeCross({ path, message }: ConfigFault, origins: ReadonlyMap<string, string>): string {
  const key = path.replace(/\.\d+(\..*)?$/, '') // an item of a list has the origin of the list
  return `${path} (${origins.get(key) ?? 'default'}): ${message}`
}

async function fileValues(
  file: string | undefined,
  keys: readonly ConfigKey[],
  faults: string[],
): Promise<Map<string, SourcedValue>> {
  const values = new Map<string, SourcedValue>()
  if (file === undefined) return values
  const known = new Map(keys.map(key => [key.path, key]))
  const isSection = (path: string): boolean => keys.some(key => key.path.startsWith(`${path}.`))
  for (const { path, value, line } of await readConfigFile(file, keys, isSection)) {
    const origin = `file ${file} line ${line}`
    const key = known.get(path)
    if (key !== undefined) values.set(path, { value: coerceParsed(key, value), origin })
    else if (value === EMPTY_SECTION) values.set(path, { value, origin })
    else if (faults.length >= UNKNOWN_KEYS_MAX) continue
    else if (path === '') faults.push(`(${origin}): expected a mapping of sections like "mqtt:"`)
    else if (isSection(path)) faults.push(`${path} (${origin}): expected a mapping, got ${show(value)}`)
    else
      faults.push(`${path} (${origin}): ${unknownKey(path, keys, '`grapevine config print` lists all keys')}`)
  }
  return values
}

/** Returns the values that the flags, the environment and the file give to `key`, in order of precedence. */
function givenValues(
  key: ConfigKey,
  { flags, flagNames, env }: ConfigSources,
  fromFile: ReadonlyMap<string, SourcedValue>,
): SourcedValue[] {
  const { path, variable } = key
  const inFile = fromFile.get(path)
  return [
    ...textValue(key, flags[path], `flag ${flagNames?.get(path) ?? `--${path}`}`),
    ...textValue(key, env[variable], `variable ${variable}`),
    ...(inFile === undefined ? [] : [inFile]),
  ]
}

function textValue(key: ConfigKey, text: string | boolean | undefined, origin: string): SourcedValue[] {
  if (text === undefined) return []
  return [{ value: typeof text === 'string' ? coerce(key, text.trim()) : text, origin }]
}

function presetValue(presets: ConfigSources['presets'], path: string): SourcedValue[] {
  const value = presets?.[path]
  return value === undefined ? [] : [{ value, origin: 'default of this command' }]
}

function nest(values: ReadonlyMap<string, unknown>): Record<string, unknown> {
  const root: Record<string, unknown> = {}
  for (const [path, value] of values) {
    if (value === undefined) continue // an unset key must not create its optional section
    const names = path.split('.')
    let section = root
    for (const name of names.slice(0, -1)) section = (section[name] ??= {}) as Record<string, unknown>
    section[names.at(-1) ?? path] = value
  }
  return root
}
