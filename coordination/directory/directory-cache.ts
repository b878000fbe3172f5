/** A member's copy of the directory. Records stay JSON text until they are used, which takes a fraction of the memory of objects. */
import type {
  DirectoryChange,
  DirectoryEvent,
  DirectoryHead,
  DirectoryListener,
  DirectoryReader,
  RecordKind,
  StoredRecord,
} from '../../core/ports/directory.ts'
import { DirectoryUsage } from '../../core/directory/directory-usage.ts'
import { tenantOfName } from '../../core/directory/tenant-names.ts'

/** Records as JSON text, by `<kind>/<name>`. Kinds that only a later release knows are kept too, so that a repair preserves them. */
export type RecordTexts = Map<string, string>

/** The most that a revocation adds to a record. It may exceed `totalBytes`, or a tenant could prevent it by filling the directory. */
const REVOCATION_BYTES = 32

export class DirectoryCache implements DirectoryReader {
  /** The last write that the cache includes; undefined while the directory has never been written. */
  head: DirectoryHead | undefined
  /** Resolves when the listeners have put all changes so far into effect. */
  settled: Promise<void> = Promise.resolve()
  /** A further check of `assertFits`, for rules that span records. */
  constraint: ((changes: readonly DirectoryChange[]) => void) | undefined
  readonly #texts: RecordTexts = new Map()
  readonly #usage = new DirectoryUsage()
  readonly #sortedNames = new Map<RecordKind, readonly string[]>()
  readonly #listeners: DirectoryListener[] = []

  get sequence(): number {
    return this.head?.sequence ?? 0
  }

  get bytes(): number {
    return this.#usage.total.bytes
  }

  get<Kind extends RecordKind>(kind: Kind, name: string): StoredRecord<Kind> | undefined {
    const text = this.#texts.get(pathOf({ kind, name }))
    return text === undefined ? undefined : (JSON.parse(text) as StoredRecord<Kind>)
  }

  count(kind: RecordKind): number {
    return this.#usage.total[kind]
  }

  names(kind: RecordKind): readonly string[] {
    return this.#sortedNames.getOrInsertComputed(kind, () => {
      const prefix = pathOf({ kind, name: '' })
      const paths = [...this.#texts.keys()].filter(path => path.startsWith(prefix))
      return paths.map(path => path.slice(prefix.length)).sort()
    })
  }

  assertFits(changes: readonly DirectoryChange[]): void {
    this.constraint?.(changes)
    const added = new DirectoryUsage()
    for (const change of changes) {
      const path = pathOf(change)
      // In a cluster without tenants, a colon in a name has no meaning.
      const tenant = this.count('tenants') > 0 ? tenantOfName(change.name) : undefined
      const after = textOf(change, this.sequence + 1)
      added.change(change.kind, tenant, sizeOf(path, this.#texts.get(path)), sizeOf(path, after))
    }
    const isRevocation =
      added.total.bytes <= REVOCATION_BYTES && changes.every(change => this.#revokes(change))
    if (!isRevocation) this.#usage.assertRoomFor(added)
  }

  #revokes({ kind, name, record }: DirectoryChange): boolean {
    if (record === undefined || kind === 'deletedTenants') return true
    const isRevoked = (fields: object): boolean =>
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
    const { kind, name } = parsePath(path)
    this.#usage.change(kind, tenantOfName(name), sizeOf(path, before), sizeOf(path, text))
    if (text === undefined) this.#texts.delete(path)
    else this.#texts.set(path, text)
    if ((before === undefined) === (text === undefined)) return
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
