import { decode, double, encode, list, struct, text, uint32 } from '../../core/byte-layout.ts'
import { evictOldest } from '../../core/collections/evict-oldest.ts'
import type { ClientId, Incarnation } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { WatermarkArchive, WatermarkRecord } from '../../core/ports/storage/watermark-archive.ts'
import type { MessageId } from '../../core/publication.ts'
import type { JournalWriter } from './journal-writer.ts'
import { pagesOf } from './pages.ts'
import { corrupt, unseal, sealBody, unsealBody } from './record-seal.ts'

/*
 * Keys. Older releases replicate every key that begins with `seen`, and otherwise ignore these.
 *
 *   seen-watermarks/<client id>   a session's `WatermarkRecord`
 *   seen-ceilings/<group>         a group's ceilings, as the `watermarks` of such a record
 */
const WATERMARKS_PREFIX = 'seen-watermarks/'
const CEILINGS_PREFIX = 'seen-ceilings/'

const messageIds = list(struct({ incarnation: double, number: double }), uint32)
const bodyLayout = struct({
  watermarks: messageIds,
  beyond: messageIds,
  gaps: list(struct({ from: text, incarnation: double, above: double, upTo: double }), uint32),
})

/**
 * Larger groups need less memory, but a message that is slightly older than the latest migration costs a read for each of their sessions.
 */
const GROUP_SESSIONS_MAX = 1024
/** More than any one session has, since the sessions of a group differ in their oldest incarnations. */
const CEILINGS_MAX = 2 * limits.watermarksMax

interface Group {
  readonly id: number
  /** Least recently raised first. Undefined if their row was lost. */
  ceilings: Map<Incarnation, number> | undefined
  sessionCount: number
}

export class StoreWatermarkArchive implements WatermarkArchive {
  readonly #writer: JournalWriter
  readonly #groups = new Map<number, Group>()
  readonly #groupByClient = new Map<ClientId, Group>()
  #openGroup: Group | undefined
  /** The rows that a read of the store may not see yet. */
  readonly #uncommitted = new Map<string, { readonly sequence: number; readonly row: Uint8Array }>()

  constructor(writer: JournalWriter) {
    this.#writer = writer
    writer.onCommitted(upTo => {
      for (const [key, { sequence }] of this.#uncommitted) if (sequence <= upTo) this.#uncommitted.delete(key)
    })
  }

  /** Registers a stored session. */
  restore(clientId: ClientId, groupId: number): void {
    this.#join(clientId, this.#group(groupId))
  }

  /**
   * Loads the ceilings, and verifies the other rows because `read` cannot wait for a repair. Call after `restore`. Throws STORE_CORRUPT.
   */
  async load(): Promise<void> {
    for await (const page of pagesOf(this.#writer.reader, WATERMARKS_PREFIX))
      for (const [key, row] of page) unseal(key, row, 'watermark list', 0)
    for (const group of this.#groups.values()) {
      const key = ceilingsKey(group)
      const row = await this.#writer.reader.get(key)
      if (row !== undefined)
        group.ceilings = new Map(decodeRow(key, row).watermarks.map(id => [id.incarnation, id.number]))
    }
  }

  put(clientId: ClientId, record: WatermarkRecord): number {
    const group = this.#groupByClient.get(clientId) ?? this.#join(clientId, this.#groupWithSpace())
    this.#raiseCeilings(group, record)
    const key = WATERMARKS_PREFIX + clientId
    const row = encodeRow(key, record)
    this.#uncommitted.set(key, { sequence: this.#writer.put(key, row), row })
    return group.id
  }

  delete(clientId: ClientId): void {
    const group = this.#groupByClient.get(clientId)
    if (group === undefined) return
    this.#groupByClient.delete(clientId)
    this.#writer.delete(WATERMARKS_PREFIX + clientId)
    if (--group.sessionCount > 0) return
    this.#groups.delete(group.id)
    this.#writer.delete(ceilingsKey(group))
    if (this.#openGroup === group) this.#openGroup = undefined
  }

  mayInclude(groupId: number, { incarnation, number }: MessageId): boolean {
    const ceilings = this.#groups.get(groupId)?.ceilings
    return ceilings === undefined || number <= (ceilings.get(incarnation) ?? 0)
  }

  read(clientId: ClientId): WatermarkRecord {
    const key = WATERMARKS_PREFIX + clientId
    try {
      const row = this.#uncommitted.get(key)?.row ?? this.#writer.reader.getSync(key)
      if (row !== undefined) return decodeRow(key, row)
    } catch {
      // Handled like a missing row.
    }
    void this.prefetch(clientId) // reports the damage and starts the repair
    return {}
  }

  async prefetch(clientId: ClientId): Promise<void> {
    const key = WATERMARKS_PREFIX + clientId
    const isNeeded = (): boolean => this.#groupByClient.has(clientId) && !this.#uncommitted.has(key)
    try {
      if (isNeeded() && (await this.#writer.reader.get(key)) === undefined && isNeeded())
        await this.#writer.recovery.recover(key, isNeeded)
    } catch {
      // The store reports its own failures.
    }
  }

  #raiseCeilings(group: Group, { watermarks = [], beyond = [], gaps = [] }: WatermarkRecord): void {
    const { ceilings } = group
    if (ceilings === undefined) return
    const gapEnds = gaps.map(({ incarnation, upTo }) => ({ incarnation, number: upTo }))
    let needsWrite = ceilings.size === 0
    for (const { incarnation, number } of [...watermarks, ...beyond, ...gapEnds]) {
      if (number <= (ceilings.get(incarnation) ?? 0)) continue
      ceilings.delete(incarnation)
      ceilings.set(incarnation, number)
      needsWrite = true
    }
    if (!needsWrite) return
    evictOldest(ceilings, CEILINGS_MAX)
    const key = ceilingsKey(group)
    const ids = Array.from(ceilings, ([incarnation, number]) => ({ incarnation, number }))
    this.#writer.put(key, encodeRow(key, { watermarks: ids }))
  }

  /** Fills one group at a time, so that the ceilings of the others fall behind the traffic. Half-empty groups are filled again. */
  #groupWithSpace(): Group {
    if (this.#openGroup !== undefined && this.#openGroup.sessionCount < GROUP_SESSIONS_MAX)
      return this.#openGroup
    for (let id = 0; ; id++) {
      const group = this.#group(id)
      if (group.sessionCount === 0) group.ceilings = new Map()
      if (group.ceilings !== undefined && group.sessionCount < GROUP_SESSIONS_MAX / 2)
        return (this.#openGroup = group)
    }
  }

  #group(id: number): Group {
    return this.#groups.getOrInsert(id, { id, ceilings: undefined, sessionCount: 0 })
  }

  #join(clientId: ClientId, group: Group): Group {
    this.#groupByClient.set(clientId, group)
    group.sessionCount++
    return group
  }
}

function ceilingsKey({ id }: Group): string {
  return `${CEILINGS_PREFIX}${id}`
}

function encodeRow(key: string, { watermarks = [], beyond = [], gaps = [] }: WatermarkRecord): Uint8Array {
  return sealBody(key, 'watermark list', encode(bodyLayout, { watermarks, beyond, gaps }))
}

function decodeRow(key: string, row: Uint8Array): Required<WatermarkRecord> {
  const record = decode(bodyLayout, unsealBody(key, row, 'watermark list'))
  if (record === undefined) throw corrupt(key, 'its length fields are inconsistent')
  return record
}
