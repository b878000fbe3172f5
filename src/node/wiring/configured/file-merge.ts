/**
 * Decides whether a node's configuration file is an edit, and merges it into the stored definitions (PROTOCOL 22). The functions are pure,
 * and work on lists of named definitions: the rules, or a single queue or connector.
 */
import { hash } from 'node:crypto'
import { withLatest, type FileHistory } from '../../../../core/file-history.ts'

export interface Definition {
  readonly name: string
  readonly filters: readonly string[]
}

const FINGERPRINT_LENGTH = 11

/** The version of a file that lacks the queue or connector, or that has no rules. */
export const ABSENT = versionOf([])

/** Identifies a version of the definitions. It is stored, so its encoding must not change. */
export function versionOf(definitions: readonly Definition[]): string {
  const text = JSON.stringify(definitions.map(comparableEntries))
  return hash('sha256', text, 'base64url').slice(0, FINGERPRINT_LENGTH)
}

/** Removes the differences that have no meaning: undefined values, and the order of keys and of `filters`. */
export function comparableEntries(definition: Definition): [key: string, value: unknown][] {
  return Object.entries<unknown>({ ...definition, filters: definition.filters.toSorted() })
    .filter(([, value]) => value !== undefined)
    .sort(([a], [b]) => (a < b ? -1 : 1))
}

export function fingerprintsOf(definitions: readonly Definition[]): FileHistory['applied'] {
  return definitions.map(definition => ({ name: definition.name, fingerprint: versionOf([definition]) }))
}

/** Returns the history of definitions that a file has created. */
export function historyOf(definitions: readonly Definition[]): FileHistory {
  return { versions: [versionOf(definitions)], applied: fingerprintsOf(definitions) }
}

/**
 * Returns the definitions and the history to store, or undefined if another version of the file is in force. `previous` is the version that
 * this node had before, if it knows. A definition that was created, changed or deleted through the admin API stays as it is.
 */
export function mergeFile<Item extends Definition>(
  file: readonly Item[],
  previous: string | undefined,
  stored: readonly Item[],
  history: FileHistory,
): { readonly definitions: readonly Item[]; readonly history: FileHistory } | undefined {
  const version = versionOf(file)
  const versions = versionsAfter(version, previous, history.versions)
  if (versions.at(-1) !== version) return undefined
  // An operator may have applied the version in force through the API, as after a refusal.
  const base = versionOf(stored) === history.versions.at(-1) ? fingerprintsOf(stored) : history.applied
  const definitions = mergedOrder(namesOf(base), namesOf(stored), namesOf(file)).flatMap(name => {
    const current = named(stored, name)
    const followsFile = (current && versionOf([current])) === named(base, name)?.fingerprint
    return (followsFile ? named(file, name) : current) ?? []
  })
  return { definitions, history: { versions, applied: fingerprintsOf(file) } }
}

/** Returns the cluster's versions once a node has started with `version`. The last one is in force. */
export function versionsAfter(
  version: string,
  previous: string | undefined,
  versions: readonly string[],
): readonly string[] {
  return isEdit(version, previous, versions) ? withLatest(versions, version) : versions
}

/** A version that the cluster has had before is an edit only as a rollback. Otherwise the node is merely behind the rollout. */
function isEdit(version: string, previous: string | undefined, versions: readonly string[]): boolean {
  if (versions.includes(version)) return versions.indexOf(previous ?? version) > versions.indexOf(version)
  return version !== previous || versions.length === 0
}

/** Returns all names in the file's order, unless the API has reordered them. A name in only one list stays behind its predecessor. */
function mergedOrder(base: readonly string[], stored: readonly string[], file: readonly string[]): string[] {
  const common = stored.filter(name => base.includes(name))
  const isReordered = base.filter(name => stored.includes(name)).some((name, at) => name !== common[at])
  const [order, others] = isReordered ? [[...stored], file] : [[...file], stored]
  let position = 0
  for (const name of others) {
    if (!order.includes(name)) order.splice(position, 0, name)
    position = order.indexOf(name) + 1
  }
  return order
}

function namesOf(list: readonly { readonly name: string }[]): string[] {
  return list.map(({ name }) => name)
}

function named<Item extends { readonly name: string }>(
  list: readonly Item[],
  name: string,
): Item | undefined {
  return list.find(item => item.name === name)
}
