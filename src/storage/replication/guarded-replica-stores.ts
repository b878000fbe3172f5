import type { NodeId } from '../../../core/ids.ts'
import type { ReplicaStores } from '../../../core/ports/replication/replica-stores.ts'
import type { Store } from '../../../core/ports/storage/store.ts'

/** Wraps `ReplicaStores` so that `open` waits while `empty` is closing, and possibly deleting, that replica's store. */
export class GuardedReplicaStores {
  readonly #stores: ReplicaStores
  readonly #emptied = new Map<NodeId, Promise<void>>()

  constructor(stores: ReplicaStores) {
    this.#stores = stores
  }

  list(): Promise<readonly NodeId[]> {
    return this.#stores.list()
  }

  async open(nodeId: NodeId): Promise<Store> {
    await this.#emptied.get(nodeId)
    return this.#stores.open(nodeId)
  }

  /** Closes the store, then deletes it if `mayDelete` allows; `open` waits meanwhile. Returns true if deleted. */
  async empty(nodeId: NodeId, store: Store, mayDelete: () => Promise<boolean>): Promise<boolean> {
    const { promise: emptied, resolve } = Promise.withResolvers<void>()
    this.#emptied.set(nodeId, emptied)
    try {
      await store.close()
      const shouldDelete = await mayDelete()
      if (shouldDelete) await this.#stores.delete(nodeId)
      return shouldDelete
    } finally {
      if (this.#emptied.get(nodeId) === emptied) this.#emptied.delete(nodeId)
      resolve()
    }
  }
}
