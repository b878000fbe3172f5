/** A member's copy of the directory. Records stay JSON text until they are used, which takes a fraction of the memory of objects. */
import {
  directoryFull,
  directoryLimits,
  type DirectoryChange,
  type DirectoryEvent,
  type DirectoryHead,
  type DirectoryListener,
  type DirectoryReader,
  type RecordKind,
  type StoredRecord,
} from '../../core/ports/directory.ts'

/** Records as JSON text, by `<kind>/<name>`. Kinds that only a later release knows are kept too, so that a repair preserves them. */
export type RecordTexts = Map<string, string>

/** The most that a revocation adds to a record. It may exceed `totalBytes`, or a tenant could prevent it by filling the directory. */
const REVOCATION_BYTES = 32

export class DirectoryCache implements DirectoryReader {
  /** The last write that the cache includes; undefined while the directory has never been written. */
  head: DirectoryHead | undefined
  bytes = 0
  /** Resolves when the listeners have put all changes so far into effect. */
  settled: Promise<void> = Promise.resolve()
  /** A further check of `assertFits`, for rules that span records. */
  constraint: ((changes: readonly DirectoryChange[]) => void) | undefined
  readonly #texts: RecordTexts = new Map()
  readonly #counts = new Map<RecordKind, number>()
  readonly #sortedNames = new Map<RecordKind, readonly string[]>()
  readonly #listeners: DirectoryListener[] = []

  get sequence(): number {
    return this.head?.sequence ?? 0
  }

  get<Kind extends RecordKind>(kind: Kind, name: string): StoredRecord<Kind> | undefined {
    const text = this.#texts.get(pathOf({ kind, name }))
    return text === undefined ? undefined : (JSON.parse(text) as StoredRecord<Kind>)
  }

  count(kind: RecordKind): number {
    return this.#counts.get(kind) ?? 0
  }

  names(kind: RecordKind): readonly string[] {
    let names = this.#sortedNames.get(kind)
    if (names === undefined) {
      const prefix = pathOf({ kind, name: '' })
      const paths = [...this.#texts.keys()].filter(path => path.startsWith(prefix))
      names = paths.map(path => path.slice(prefix.length)).sort()
      this.#sortedNames.set(kind, names)
    }
    return names
  }

  assertFits(changes: readonly DirectoryChange[]): void {
    this.constraint?.(changes)
    const counts = new Map(this.#counts)
    let { bytes } = this
    for (const change of changes) {
      const { kind } = change
      const path = pathOf(change)
      const before = this.#texts.get(path)
      const after = textOf(change, this.sequence + 1)
      bytes += sizeOf(path, after) - sizeOf(path, before)
      if (before !== undefined || after === undefined) continue
      const count = (counts.get(kind) ?? 0) + 1
      const countMax = directoryLimits.records[kind]
      if (count > countMax) throw directoryFull(`${countMax} ${kind}`)
      counts.set(kind, count)
    }
    const { totalBytes } = directoryLimits
    const isRevocation =
      bytes - this.bytes <= REVOCATION_BYTES && changes.every(change => this.#revokes(change))
    if (bytes > Math.max(totalBytes, this.bytes) && !isRevocation)
      throw directoryFull(`${totalBytes / 2 ** 20} MiB`)
  }

  #revokes({ kind, name, record }: DirectoryChange): boolean {
    const isRevoked = (fields: object = {}): boolean =>
      'disabled' in fields ? fields.disabled === true : 'deleting' in fields
    const before = this.get(kind, name)
    return before !== undefined && !isRevoked(before) && isRevoked(record)
  }

  watch(listener: DirectoryListener): void {
    this.#listeners.push(listener)
  }

  /** Applies `head` if it directly follows the cached one. Returns true if the cache is then at `head`. */
  advance(head: DirectoryHead | undefined): boolean {
    if (head?.nonce === this.head?.nonce) return true
    if (head?.parent !== (this.head?.nonce ?? '')) return false
    for (const change of head.changes) this.#set(pathOf(change), textOf(change, head.sequence))
    const events = head.changes.map(({ kind, name, record }) => ({ kind, name, isDeleted: !record }))
    this.#announce(head, events)
    return true
  }

  replace(head: DirectoryHead, texts: RecordTexts): void {
    const changed = [...this.#texts.keys()].filter(path => !texts.has(path))
    for (const [path, text] of texts) if (this.#texts.get(path) !== text) changed.push(path)
    for (const path of changed) this.#set(path, texts.get(path))
    const events = changed.map(path => ({ ...parsePath(path), isDeleted: false }))
    this.#announce(head, events)
  }

  snapshot(): RecordTexts {
    return new Map(this.#texts)
  }

  #set(path: string, text: string | undefined): void {
    const before = this.#texts.get(path)
    this.bytes += sizeOf(path, text) - sizeOf(path, before)
    if (text === undefined) this.#texts.delete(path)
    else this.#texts.set(path, text)
    if ((before === undefined) === (text === undefined)) return
    const { kind } = parsePath(path)
    this.#counts.set(kind, this.count(kind) + (text === undefined ? -1 : 1))
    this.#sortedNames.delete(kind)
  }

  #announce(head: DirectoryHead, events: readonly DirectoryEvent[]): void {
    this.head = head
    const effects = this.#listeners.map(listener => listener(events))
    this.settled = Promise.all([this.settled, ...effects]).then(() => undefined)
  }
}

export function pathOf({ kind, name }: DirectoryChange): string {
  return `${kind}/${name}`
}

/** Returns the stored form of a changed record; undefined for a deletion. */
export function textOf({ record }: DirectoryChange, revision: number): string | undefined {
  return record && JSON.stringify({ ...record, revision })
}

function parsePath(path: string): { readonly kind: RecordKind; readonly name: string } {
  const slash = path.indexOf('/')
  return { kind: path.slice(0, slash) as RecordKind, name: path.slice(slash + 1) }
}

function sizeOf(path: string, text: string | undefined): number {
  return text === undefined ? 0 : Buffer.byteLength(path) + Buffer.byteLength(text)
}
