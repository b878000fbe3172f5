/** Keys that earlier releases knew under another name. Files, variables, flags and `parseConfig` accept both names. */

/** The former name of each renamed key, by section. For a list, the keys are those of its items. */
const RENAMED_KEYS = {
  sessions: {
    replicationFactor: 'copies',
    inSyncReplicasMin: 'copiesMin',
    replicaLagMsMax: 'copiesLagMs',
    failoverAfterMs: 'standInAfterMs',
    storedWillBytesMax: 'keptWillBytesMax',
  },
  limits: { flappingBanMs: 'clientHoldMs' },
  'queues.declared': { ackTimeoutMs: 'answerMs' },
} as const

type FormerKeys<Section extends keyof typeof RENAMED_KEYS> = Record<
  (typeof RENAMED_KEYS)[Section][keyof (typeof RENAMED_KEYS)[Section]] & string,
  number
>

/** The former names in the input of `parseConfig`. */
export interface FormerInput {
  sessions?: Partial<FormerKeys<'sessions'>> | undefined
  limits?: Partial<FormerKeys<'limits'>> | undefined
  queues?:
    { declared?: ({ name: string } & Partial<FormerKeys<'queues.declared'>>)[] | undefined } | undefined
}

/** The former names in the result of `parseConfig`. */
export interface FormerConfig {
  sessions: FormerKeys<'sessions'>
  limits: FormerKeys<'limits'>
  queues: { declared: FormerKeys<'queues.declared'>[] }
}

type Mapping = Record<string, unknown>

const renamed = new Map<string, Readonly<Record<string, string>>>(Object.entries(RENAMED_KEYS))

export function formerName(section: string, name: string): string | undefined {
  return renamed.get(section)?.[name]
}

export function conflictWith(former: string): string {
  return `conflicts with ${former}, the former name of this key; remove one of them`
}

/**
 * Returns a copy of `value`, the part of a configuration at `path`, with current names only. If both names have different values, the
 * former name wins and `onConflict` is called.
 */
export function withCurrentNames(
  value: unknown,
  path: string,
  onConflict?: (path: string, message: string) => void,
): unknown {
  if (!leadsToRenamedKey(value, path)) return value
  if (Array.isArray(value)) return value.map(item => withCurrentNames(item, path, onConflict))
  const fields = new Map(
    Object.entries(value).map(([name, inner]) => [
      name,
      withCurrentNames(inner, join(path, name), onConflict),
    ]),
  )
  for (const [name, former] of Object.entries(renamed.get(path) ?? {})) {
    const given = fields.get(former)
    fields.delete(former)
    if (given === undefined) continue
    if ((fields.get(name) ?? given) !== given) onConflict?.(join(path, name), conflictWith(former))
    fields.set(name, given)
  }
  return Object.fromEntries(fields)
}

/** Adds the former names to a configuration as accessors. They are not enumerable, so a copy of a section has no stale values. */
export function addFormerNames(value: unknown, path = ''): void {
  if (!leadsToRenamedKey(value, path)) return
  const isList = Array.isArray(value)
  for (const [name, inner] of Object.entries(value)) addFormerNames(inner, isList ? path : join(path, name))
  if (isList) return
  for (const [name, former] of Object.entries(renamed.get(path) ?? {}))
    Object.defineProperty(value, former, {
      get: () => value[name],
      set: (changed: unknown) => (value[name] = changed),
    })
}

function leadsToRenamedKey(value: unknown, path: string): value is Mapping {
  if (typeof value !== 'object' || value === null) return false
  return path === '' || [...renamed.keys()].some(section => `${section}.`.startsWith(`${path}.`))
}

function join(path: string, name: string): string {
  return path === '' ? name : `${path}.${name}`
}
