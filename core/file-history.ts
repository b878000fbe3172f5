import { isString, listOf, objectOf } from './json-value.ts'

/**
 * How configuration files have defined a queue, a connector or the list of rules. It is part of their record in the coordination store
 * (PROTOCOL 22).
 */
export interface FileHistory {
  /** Fingerprints of the versions that the nodes' files have had. The last one is in force. */
  readonly versions: readonly string[]
  /** The definitions as a file last set them, in order. A stored definition with another fingerprint was changed through the admin API. */
  readonly applied: readonly { readonly name: string; readonly fingerprint: string }[]
}

export const EMPTY_HISTORY: FileHistory = { versions: [], applied: [] }

const VERSIONS_MAX = 32

/** Returns the versions with `latest` moved or added to the end. */
export function withLatest(versions: readonly string[], ...latest: readonly string[]): string[] {
  return [...versions.filter(known => !latest.includes(known)), ...latest].slice(-VERSIONS_MAX)
}

export const isFileHistory = objectOf({
  versions: listOf(isString),
  applied: listOf(objectOf({ name: isString, fingerprint: isString })),
})
