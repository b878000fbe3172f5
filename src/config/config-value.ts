/** Conversion, validation and display of a single configuration value. */
import { isPair, visit, type Document } from 'yaml'
import type { z } from 'zod'
import { isMapping } from '../../core/json-value.ts'
import { isPublicPlace, redactedUrl } from '../../core/logging/redaction.ts'
import { meantKey, type ConfigKey } from './config-keys.ts'
import { parseQuantity, quantityForms } from './quantity.ts'
import { parseYaml } from './sources/yaml-file.ts'

/** Maximum number of schema errors reported for one value, and of unknown keys within each error. A long list may have many of both. */
const ISSUES_MAX = 50

const MASK = '***'

const BOOLEANS = new Map([
  ...['true', 'yes', 'on', '1'].map(word => [word, true] as const),
  ...['false', 'no', 'off', '0'].map(word => [word, false] as const),
])
export const BOOLEAN_FORMS = 'true or false (or yes, no, on, off, 1, 0)'

export function parseBoolean(text: string): boolean | undefined {
  return BOOLEANS.get(text.toLowerCase())
}

/** Converts text to the key's type. Text that does not convert is returned unchanged, for the schema to reject. */
export function coerce(key: ConfigKey, text: string): unknown {
  const { kind, unit, choices, items } = key
  switch (kind) {
    case 'number':
      if (/^-?\d+(\.\d+)?$/.test(text)) return Number(text)
      return (unit && parseQuantity(text, unit)) ?? (/^(auto|off)$/i.test(text) ? text.toLowerCase() : text)
    case 'boolean':
      return parseBoolean(text) ?? text
    case 'list':
      return text === '' ? [] : text.split(',').map(item => item.trim())
    case 'objects':
      return text === '' ? [] : coerceItems(key, parsed(text, items))
    case 'text':
      return choices?.find(choice => choice.toLowerCase() === text.toLowerCase()) ?? text
  }
}

/** Like `coerce`, for a value that YAML has parsed. Templating tools often quote numbers and booleans. */
export function coerceParsed(key: ConfigKey, value: unknown): unknown {
  if (typeof value === 'number' && key.kind === 'boolean') return parseBoolean(String(value)) ?? value
  // Tools that read YAML 1.1, such as Helm, rewrite an unquoted `off` as `false`.
  if (value === false && key.kind === 'number' && key.schema.safeParse('off').success) return 'off'
  if (typeof value !== 'string') return coerceItems(key, value)
  return coerce(key, key.kind === 'text' ? value : value.trim())
}

/** Turns unquoted numbers into strings where a key expects text, keeping the spelling: `007` becomes `'007'`. */
export function numbersAsText(document: Document, keys: readonly ConfigKey[]): void {
  const paths = new Set(textPaths(keys))
  visit(document, {
    Scalar(_, node, ancestors) {
      if (typeof node.value !== 'number') return
      const path = ancestors.flatMap(ancestor => (isPair(ancestor) ? [String(ancestor.key)] : []))
      if (paths.has(path.join('.'))) node.value = node.source
    },
  })
}

function textPaths(keys: readonly ConfigKey[]): string[] {
  return keys.flatMap(({ path, kind, items }) =>
    kind === 'text' || kind === 'list' ? [path] : textPaths(items).map(inner => `${path}.${inner}`),
  )
}

/** Validates a value against the key's schema. Returns error messages that do not include the key's path. */
export function valueFaults(key: ConfigKey, value: unknown): string[] {
  // `key:` without a value is null in YAML. Undefined is refused too, because the schema would take it as "use the default".
  if (value === null || value === undefined) return ['has no value; set one, or remove the line']
  const result = key.schema.safeParse(value)
  if (result.success) return []
  const issues = result.error.issues.slice(0, ISSUES_MAX)
  if (key.kind === 'objects' && Array.isArray(value))
    return issues.flatMap(issue => itemFaults(key.items, value, issue))
  const reasons = issues.map(({ message, path }) =>
    path.length > 0 ? `[${path.join('.')}] ${message}` : message,
  )
  const isSecret = key.secret || key.items.some(({ secret }) => secret)
  const reason = plain(reasons.join('; '))
  return [isSecret ? reason : explain(key, value, reason)]
}

/** Masks the value of a secret key, and the parts of HTTP URLs and headers that may be credentials. */
export function withoutSecrets(key: ConfigKey | undefined, value: unknown): unknown {
  if (key === undefined) return value
  const isGiven = Array.isArray(value) ? value.length > 0 : value !== undefined
  if (key.secret && isGiven) return MASK
  if (Array.isArray(value)) return value.map(item => withoutSecrets(key, item))
  if (typeof value === 'string') return /^https?:/i.test(value) ? redactedUrl(value, MASK) : value
  if (!isMapping(value)) return value
  const fields = Object.entries(value).map(([name, own]) => {
    if (key.path === 'headers') return [name, isPublicPlace(`header ${name}`) ? own : MASK]
    const itemKey = key.items.find(({ path }) => path === name)
    return [name, withoutSecrets(itemKey, own)]
  })
  return Object.fromEntries(fields)
}

export function unknownKey(path: string, keys: readonly ConfigKey[], otherwise: string): string {
  const meant = meantKey(path, keys)
  return `unknown key; ${meant === undefined ? otherwise : `did you mean ${meant}?`}`
}

export function show(value: unknown): string {
  // Mask URL credentials: a URL may have been rejected precisely because it contains a password.
  const text = (JSON.stringify(value) as string | undefined)?.replace(/:\/\/[^"]*@/g, '://***@')
  return text === undefined ? 'nothing' : text.length > 60 ? `${text.slice(0, 60)}…` : text
}

/**
 * Appends the value to the schema's `reason` for rejecting it. For a boolean key, or a duration or size that did not convert to a number,
 * the accepted forms replace `reason`.
 */
function explain(key: ConfigKey | undefined, value: unknown, reason: string): string {
  const got = `got ${show(value)}`
  if (key?.kind === 'boolean') return `expected ${BOOLEAN_FORMS}, ${got}`
  if (key?.unit === undefined) return `${reason}, ${got}`
  return typeof value === 'number'
    ? `${reason}, ${got} ${key.unit}`
    : `expected ${quantityForms(key.unit)}, ${got}`
}

function parsed(text: string, keys: readonly ConfigKey[]): unknown {
  try {
    const { document } = parseYaml(text, 'the value')
    numbersAsText(document, keys)
    return document.toJS()
  } catch {
    return text
  }
}

function coerceItems({ items }: ConfigKey, value: unknown): unknown {
  return Array.isArray(value) && items.length > 0 ? value.map(item => coerceWithin(item, '', items)) : value
}

function coerceWithin(value: unknown, path: string, keys: readonly ConfigKey[]): unknown {
  if (isMapping(value)) {
    const inner = Object.entries(value).map(([name, each]) => {
      return [name, coerceWithin(each, path === '' ? name : `${path}.${name}`, keys)]
    })
    return Object.fromEntries(inner)
  }
  const key = keys.find(each => each.path === path)
  return key === undefined ? value : coerceParsed(key, value)
}

/** Formats a schema error in a list item, identifying the item by its name or else by its 1-based position. */
function itemFaults(
  keys: readonly ConfigKey[],
  items: readonly unknown[],
  issue: z.core.$ZodIssue,
): string[] {
  const [index, ...names] = issue.path
  const item = items[Number(index)]
  const name =
    isMapping(item) && typeof item['name'] === 'string' ? item['name'] : `item ${Number(index) + 1}`
  const at = names.join('.')
  if (issue.code === 'unrecognized_keys') {
    const type = isMapping(item) ? String(item['type']) : ''
    const own = keys.filter(({ types }) => types?.includes(type) ?? true)
    // A key inside an inner list, such as `topics.0.filter`, is compared with the keys of that list's items.
    const innerAt = names.findIndex(part => typeof part === 'number')
    const valid =
      innerAt === -1 ? own : (own.find(({ path }) => path === names.slice(0, innerAt).join('.'))?.items ?? [])
    return issue.keys.slice(0, ISSUES_MAX).map(wrong => {
      const path = [...names, wrong]
      const hint = unknownKey(
        path.slice(innerAt + 1).join('.'),
        valid,
        `valid keys are ${valid.map(key => key.path).join(', ')}`,
      )
      return `${name}: ${path.join('.')}: ${hint}`
    })
  }
  const value = names.reduce<unknown>((inner, key) => (isMapping(inner) ? inner[String(key)] : inner), item)
  // An item that is not a mapping could contain a secret anywhere, so it is not quoted if the item schema has a secret key.
  const isSecret = at === '' ? keys.some(key => key.secret) : keys.some(key => key.secret && key.path === at)
  const reason = plain(issue.message)
  const key = keys.find(({ path }) => path === at)
  const what = value === undefined ? 'is required' : isSecret ? reason : explain(key, value, reason)
  return [`${name}: ${at === '' ? '' : `${at}: `}${what}`]
}

function plain(message: string): string {
  return message.replace(/^Invalid (input|option): |, received \w+$/g, '')
}
