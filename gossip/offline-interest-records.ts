/**
 * Persists the last interest of offline nodes in the local store, as the frames of a full repair (WIRE.md), one value
 * per frame.
 *
 * Frames are opaque here. Invariant: the frames of one interest are written atomically.
 */
import { errorMessage } from '../core/errors.ts'
import type { NodeId } from '../core/ids.ts'
import { limits } from '../core/limits.ts'
import type { Logger } from '../core/ports/logger.ts'
import type { Store, StoreOperation } from '../core/ports/storage/store.ts'
import { rowsUnder } from '../core/key-ranges.ts'

const PREFIX = 'gone-interest/'
/** Parses the store key of a frame, which is unambiguous because a node id has no `/`. */
const KEY = /^gone-interest\/([^/]+)\/([0-9]{6})$/

export type OfflineInterestStore = Pick<Store, 'append' | 'page'>

export class OfflineInterestRecords {
  readonly #store: OfflineInterestStore | undefined
  readonly #logger: Logger
  /** Number of stored frames per node. */
  readonly #counts = new Map<NodeId, number>()

  constructor(store: OfflineInterestStore | undefined, logger: Logger) {
    this.#store = store
    this.#logger = logger
  }

  get nodes(): readonly NodeId[] {
    return [...this.#counts.keys()]
  }

  /** Returns the stored frames of each node. */
  async load(): Promise<ReadonlyMap<NodeId, readonly Uint8Array[]>> {
    const loaded = new Map<NodeId, Uint8Array[]>()
    if (this.#store === undefined) return loaded
    for await (const [key, frame] of rowsUnder(this.#store, PREFIX)) {
      const [, nodeId] = KEY.exec(key) ?? []
      if (nodeId === undefined) continue
      const frames = loaded.getOrInsert(nodeId, [])
      frames.push(frame)
      this.#counts.set(nodeId, frames.length)
    }
    return loaded
  }

  /** Replaces a node's stored frames. If the new ones exceed `limits.offlineInterestBytesMax`, none are stored. */
  write(nodeId: NodeId, frames: Iterable<Uint8Array>): void {
    if (this.#store === undefined) return
    const operations: StoreOperation[] = []
    let bytes = 0
    for (const value of frames) {
      bytes += value.length
      operations.push({ type: 'put', key: keyOf(nodeId, operations.length), value })
      if (bytes <= limits.offlineInterestBytesMax) continue
      this.#logger.warn(
        'the interest of an offline node is too large to persist; it is kept in memory only',
        { event: 'interest.too-large', nodeId },
      )
      return this.delete(nodeId)
    }
    const count = operations.length
    for (let index = count; index < (this.#counts.get(nodeId) ?? 0); index++)
      operations.push({ type: 'del', key: keyOf(nodeId, index) })
    this.#counts.set(nodeId, count)
    this.#append(operations)
  }

  delete(nodeId: NodeId): void {
    const count = this.#counts.get(nodeId) ?? 0
    if (count === 0) return
    this.#counts.delete(nodeId)
    this.#append(Array.from({ length: count }, (_, index) => ({ type: 'del', key: keyOf(nodeId, index) })))
  }

  #append(operations: StoreOperation[]): void {
    try {
      this.#store?.append(operations)
    } catch (error) {
      // Logging is enough: a failed store already stops the node from acknowledging messages.
      this.#logger.debug('failed to persist the interest of an offline node', {
        event: 'interest.persist-failed',
        reason: errorMessage(error),
      })
    }
  }
}

function keyOf(nodeId: NodeId, index: number): string {
  return `${PREFIX}${nodeId}/${String(index).padStart(6, '0')}`
}
