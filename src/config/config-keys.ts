import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { nearestName } from './nearest-name.ts'
import type { Unit } from './quantity.ts'
import { configSchema, type NodeConfig } from './schema.ts'

/** One configuration key: `mqtt.keepAliveMax` in files and `--flags`, `GRAPEVINE_MQTT__KEEP_ALIVE_MAX` in the environment. */
export interface ConfigKey {
  readonly path: string
  readonly variable: string
  /** `objects` is a list of mappings. */
  readonly kind: 'text' | 'number' | 'boolean' | 'list' | 'objects'
  /** Set for a duration or size, which may be written with a unit suffix. */
  readonly unit: Unit | undefined
  /** The keys of each list item when `kind` is `objects`, with paths relative to the item. */
  readonly items: readonly ConfigKey[]
  /** For a key of a list whose items have a `type`: the types that accept this key. */
  readonly types?: readonly string[]
  readonly description: string
  /** Allowed values of an enumeration. */
  readonly choices: readonly string[] | undefined
  readonly defaultValue: unknown
  /** True if the value must never be printed. */
  readonly secret: boolean
  readonly schema: z.ZodType
}

/** Returns every key in schema order. */
export function configKeys(): ConfigKey[] {
  return keysOf(configSchema, [])
}

export function valueAt(config: NodeConfig, path: string): unknown {
  return path
    .split('.')
    .reduce<unknown>((section, name) => (section as Record<string, unknown> | undefined)?.[name], config)
}

/** Returns the key or section that `path` is probably a misspelling of. */
export function meantKey(path: string, keys: readonly ConfigKey[]): string | undefined {
  const sections = keys.flatMap(key =>
    key.path.split('.').map((_, index, names) => names.slice(0, index).join('.')),
  )
  return nearestName(
    path,
    new Set([...keys.map(key => key.path), ...sections.filter(section => section !== '')]),
  )
}

function keysOf(section: z.ZodObject, prefix: readonly string[]): ConfigKey[] {
  return Object.entries(section.shape).flatMap(([name, schema]) => {
    const path = [...prefix, name]
    const inner = unwrap(schema as z.ZodType)
    return inner instanceof z.ZodObject ? keysOf(inner, path) : [keyOf(path, schema as z.ZodType, inner)]
  })
}

function keyOf(path: readonly string[], schema: z.ZodType, inner: z.ZodType): ConfigKey {
  const meta = schema.meta()
  return {
    path: path.join('.'),
    variable: variableOf(path),
    kind: kindOf(inner),
    unit:
      inner instanceof z.ZodNumber
        ? ((meta?.['unit'] as Unit | undefined) ?? unitOf(path.at(-1) ?? ''))
        : undefined,
    items: inner instanceof z.ZodArray ? itemKeys(inner.element) : [],
    description: meta?.description ?? '',
    choices: inner instanceof z.ZodEnum ? inner.options.map(String) : undefined,
    defaultValue: schema.safeParse(undefined).data,
    secret: meta?.['secret'] === true,
    schema,
  }
}

/** Returns the keys of a list's items. In a union, a description that applies to only some item types is prefixed with those types. */
function itemKeys(item: z.core.$ZodType): ConfigKey[] {
  if (item instanceof z.ZodObject) return keysOf(item, [])
  if (!(item instanceof z.ZodDiscriminatedUnion)) return []
  const variants = item.options as readonly z.ZodObject[]
  const all = variants.flatMap(variant => {
    const { value: type } = variant.shape['type'] as z.ZodLiteral<string>
    return keysOf(variant, []).map(key => ({ key, type }))
  })
  return [...Map.groupBy(all, ({ key }) => key.path).values()].map(uses => {
    const { key } = uses[0] as (typeof uses)[number]
    if (key.path === 'type')
      return { ...key, description: 'decides which other keys apply', choices: uses.map(({ type }) => type) }
    const texts = [...Map.groupBy(uses, use => use.key.description)].map(([text, same]) =>
      same.length === variants.length ? text : `${same.map(({ type }) => type).join(', ')}: ${text}`,
    )
    const isSameDefault = uses.every(use => isDeepStrictEqual(use.key.defaultValue, key.defaultValue))
    return {
      ...key,
      types: uses.map(({ type }) => type),
      description: texts.join('. '),
      defaultValue: isSameDefault ? key.defaultValue : undefined,
    }
  })
}

function unwrap(schema: z.ZodType): z.ZodType {
  let inner = schema
  while (inner instanceof z.ZodDefault || inner instanceof z.ZodPrefault || inner instanceof z.ZodOptional) {
    inner = inner.unwrap() as z.ZodType
  }
  return inner
}

function kindOf(schema: z.ZodType): ConfigKey['kind'] {
  // A union is a number or a word, `auto` or `off`. `coerce` accepts both for the kind `number`.
  if (schema instanceof z.ZodNumber || schema instanceof z.ZodUnion) return 'number'
  if (schema instanceof z.ZodBoolean) return 'boolean'
  if (!(schema instanceof z.ZodArray)) return 'text'
  const { element } = schema
  return element instanceof z.ZodObject || element instanceof z.ZodDiscriminatedUnion ? 'objects' : 'list'
}

/** Infers the unit from a key's name. Keys whose names state no unit declare it with `.meta({ unit })`. */
function unitOf(name: string): Unit | undefined {
  if (/Ms(Max|Min)?$/.test(name)) return 'milliseconds'
  if (/Seconds(Max|Min)?$/.test(name)) return 'seconds'
  return /bytes/i.test(name) ? 'bytes' : undefined
}

function variableOf(path: readonly string[]): string {
  return `GRAPEVINE_${path.map(screamingSnakeCase).join('__')}`
}

function screamingSnakeCase(camelCase: string): string {
  return camelCase.replace(/[A-Z]/g, letter => `_${letter}`).toUpperCase()
}
