/** Finds the WHO conditions of an `acl.conf` that a client meets, without testing those for other names. */
import type { AccessClient } from '../../../core/ports/access-policy.ts'
import { EVERYONE } from '../matcher/acl-rule.ts'
import { ONLY_EVERYONE } from '../matcher/rule-matcher.ts'

export type NameField = 'username' | 'clientId'

export interface NameTest {
  /** Equal for equal tests. */
  readonly key: string
  readonly field: NameField
  /** Every name that passes begins with this text, once `END` is appended to the name. */
  readonly prefix: string
  readonly passes: (client: AccessClient) => boolean
}

/** A client must pass all the tests of one of the alternatives. */
export type Who = readonly (readonly NameTest[])[]

export const ANYBODY: Who = [[]]
export const NOBODY: Who = []

const END = '\0'
/** `'and'` multiplies the alternatives of its parts. A part that would exceed this limit becomes a single test. */
const ALTERNATIVES_MAX = 64
/** Clients that meet the same conditions share one set if it is larger than this. */
const PRIVATE_SET_MAX = 16
const SHARED_SETS_MAX = 64

export function nameEquals(field: NameField, name: string): Who {
  return [[{ key: `${field}=${name}`, field, prefix: name + END, passes: client => client[field] === name }]]
}

export function nameMatches(field: NameField, pattern: string, matches: (name: string) => boolean): Who {
  // One CONNECT can need the rights several times, for example for its will.
  let lastName: string | undefined
  let lastResult = false
  const passes = ({ [field]: name }: AccessClient): boolean => {
    if (name === undefined) return false
    if (name !== lastName) lastResult = matches(name)
    lastName = name
    return lastResult
  }
  return [[{ key: `${field}~${pattern}`, field, prefix: literalPrefixOf(pattern), passes }]]
}

export function allOf(parts: readonly Who[]): Who {
  return parts.reduce((product, part) => {
    const isTooLarge =
      Math.min(product.length, part.length) > 1 && product.length * part.length > ALTERNATIVES_MAX
    const factor = isTooLarge ? [[asOneTest(part)]] : part
    return product.flatMap(tests => factor.map(more => [...tests, ...more]))
  }, ANYBODY)
}

function asOneTest(who: Who): NameTest {
  return {
    key: keyOf(who),
    field: 'clientId',
    prefix: '',
    passes: client => who.some(tests => tests.every(({ passes }) => passes(client))),
  }
}

function keyOf(who: Who): string {
  return JSON.stringify(who.map(tests => tests.map(({ key }) => key)))
}

/** The anchor, and the groups that open right after it. */
const PATTERN_START = /^(?:\^|\\A)(?:\((?:\?:)?)*/
/** A repetition that may make the preceding item optional, or syntax that one could follow. */
const OPTIONAL = /^(?:[?*{]|\(\?|\\Q)/
/** The leading literal characters, except for an optional one. */
const LITERAL_START = /^(?:(?:[^\\.+*?()|[\]{}^$]|\\[^\w\s])(?![?*{]|\(\?|\\Q))*/u
/** Quoted text, an escape, a character class, or one of the characters that matter outside these. */
const PATTERN_TOKEN = /\\Q.*?(?:\\E|$)|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]\\])*\]|[()|]/gs

/** Returns a text, possibly empty, with which every match of a valid regular expression begins. */
function literalPrefixOf(pattern: string): string {
  const rest = pattern.replace(PATTERN_START, '')
  if (rest === pattern) return ''
  // The depth is 0 in the leading groups too. They do not matter unless one has alternatives or is optional.
  let depth = 0
  for (const { 0: token, index } of rest.matchAll(PATTERN_TOKEN)) {
    if (token === '(') depth++
    else if (depth > 0) depth -= Number(token === ')')
    else if (token === '|' || (token === ')' && OPTIONAL.test(rest.slice(index + 1)))) return ''
  }
  return LITERAL_START.exec(rest)?.[0].replace(/\\(.)/gu, '$1') ?? ''
}

interface Condition {
  readonly id: number
  readonly tests: readonly NameTest[]
}

export class ClientConditions {
  readonly #ids = new Map<string, number>()
  /** Each alternative is listed under the prefix of one of its tests. */
  readonly #byPrefix = { username: new Map<string, Condition[]>(), clientId: new Map<string, Condition[]>() }
  readonly #prefixLengths = new Set<number>()
  readonly #byClient = new WeakMap<AccessClient, ReadonlySet<number>>()
  readonly #sharedSets = new Map<string, ReadonlySet<number>>()

  /** Returns the `AclRule.who` for these clients. */
  idOf(who: Who): number {
    if (who.some(tests => tests.length === 0)) return EVERYONE
    const key = keyOf(who)
    const known = this.#ids.get(key)
    if (known !== undefined) return known
    const id = this.#ids.size + 1
    this.#ids.set(key, id)
    for (const tests of who) this.#list(id, tests)
    return id
  }

  #list(id: number, tests: readonly NameTest[]): void {
    const costOf = ({ field, prefix }: NameTest): number =>
      prefix === '' ? Infinity : (this.#byPrefix[field].get(prefix)?.length ?? 0)
    const { field, prefix } = tests.reduce((best, test) => (costOf(test) < costOf(best) ? test : best))
    this.#byPrefix[field].getOrInsert(prefix, []).push({ id, tests })
    this.#prefixLengths.add(prefix.length)
  }

  /** The result is cached, so that regular expressions run once per client instead of once per topic. */
  metBy(client: AccessClient): ReadonlySet<number> {
    if (this.#ids.size === 0) return ONLY_EVERYONE
    let met = this.#byClient.get(client)
    if (met === undefined) {
      met = this.#setOf([EVERYONE, ...this.#find('username', client), ...this.#find('clientId', client)])
      this.#byClient.set(client, met)
    }
    return met
  }

  *#find(field: NameField, client: AccessClient): Generator<number, undefined> {
    const name = client[field]
    if (name === undefined) return
    const text = name + END
    for (const length of this.#prefixLengths) {
      if (length > text.length) continue
      for (const { id, tests } of this.#byPrefix[field].get(text.slice(0, length)) ?? [])
        if (tests.every(({ passes }) => passes(client))) yield id
    }
  }

  #setOf(ids: readonly number[]): ReadonlySet<number> {
    if (ids.length <= PRIVATE_SET_MAX) return ids.length === 1 ? ONLY_EVERYONE : new Set(ids)
    const key = ids.join()
    const set = this.#sharedSets.get(key) ?? new Set(ids)
    if (this.#sharedSets.size === SHARED_SETS_MAX) this.#sharedSets.clear()
    this.#sharedSets.set(key, set)
    return set
  }
}
