import { KeyValueState } from '../../coordination/embedded/key-value-state.ts'
import { WatchHub } from '../../coordination/embedded/watch-hub.ts'
import { StoreRefusal } from '../../coordination/store/store-refusal.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type {
  CoordinationEntry,
  CoordinationLease,
  CoordinationOutcome,
  CoordinationStore,
  CoordinationStoreStatus,
  CoordinationTransaction,
  CoordinationWatch,
  CoordinationWatcher,
} from '../../core/ports/coordination-store.ts'
import { storeClosed } from '../../coordination/store/store-calls.ts'

/** One-way latency between a `SimCoordinationStore` and the simulated service. */
const ONE_WAY_MS = 0.5

/**
 * The simulated coordination service: one key space, with lease expiry by the virtual clock. The clients from `connect` have
 * no faults: every request executes on arrival, and responses return in order. `StoreClient` in sim/world is a client with faults.
 */
export class SimCoordinationService {
  readonly #clock: Clock
  #state: KeyValueState
  #watches: WatchHub
  /** The quota that the clients from `connect` report in `status`, for tests that fill the store. */
  quotaBytes: number | undefined
  #expiry: Timer | undefined
  #leases = 0

  /** `state` is the initial content, for example after a restore. */
  constructor(clock: Clock, state = new KeyValueState()) {
    this.#clock = clock
    this.#state = state
    this.#watches = new WatchHub(state)
  }

  get state(): KeyValueState {
    return this.#state
  }

  get watches(): WatchHub {
    return this.#watches
  }

  /** Replaces the content, as a restore does. Existing leases and watches are lost. */
  replace(state: KeyValueState): void {
    this.#watches.close()
    this.#state = state
    this.#watches = new WatchHub(state)
    this.settle()
  }

  /** Revokes the lease of the first key under `prefix`, if there is one. */
  revokeLeaseOf(prefix: string): void {
    const [entry] = this.#state.range(prefix)
    if (entry === undefined) return
    this.#state.revokeLease(entry.leaseId)
    this.settle()
  }

  /** Returns a new client for one node. */
  connect(): CoordinationStore {
    return new SimCoordinationStore(this, this.#clock)
  }

  grantLease(ttlMs: number): CoordinationLease {
    const leaseId = String(++this.#leases)
    this.state.grantLease(leaseId, ttlMs, this.#clock.now())
    return { leaseId, ttlMs }
  }

  keepAlive(leaseId: string): 'alive' | 'expired' {
    return this.state.keepAlive(leaseId, this.#clock.now()) ? 'alive' : 'expired'
  }

  /** Notifies watchers and schedules the next lease expiry. Must be called after each request. */
  settle(): void {
    this.watches.notify(this.state.revision)
    this.#expiry?.cancel()
    const nextMs = this.state.nextExpiryMs
    if (nextMs === undefined) return
    this.#expiry = this.#clock.schedule(Math.max(0, nextMs - this.#clock.now()), () => {
      this.state.expireLeases(this.#clock.now())
      this.settle()
    })
  }
}

/** A node's client of the simulated service. Each request takes one round trip. */
class SimCoordinationStore implements CoordinationStore {
  readonly #service: SimCoordinationService
  readonly #clock: Clock
  readonly #watches = new Set<CoordinationWatch>()
  /** Callbacks that reject the pending calls when the client closes. */
  readonly #pendingCalls = new Set<() => void>()
  #closed = false

  constructor(service: SimCoordinationService, clock: Clock) {
    this.#service = service
    this.#clock = clock
  }

  get(key: string): Promise<{ entry: CoordinationEntry | undefined; revision: number }> {
    const { state } = this.#service
    return this.#request(() => ({ entry: state.get(key), revision: state.revision }))
  }

  range(prefix: string): Promise<{ entries: readonly CoordinationEntry[]; revision: number }> {
    const { state } = this.#service
    return this.#request(() => ({ entries: state.range(prefix), revision: state.revision }))
  }

  transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    if (this.#closed)
      return Promise.resolve({ outcome: 'unavailable', reason: 'the coordination store is closed' })
    return this.#request((): CoordinationOutcome => {
      const result = this.#service.state.transact(transaction)
      return 'refused' in result
        ? { outcome: 'unavailable', reason: result.refused, isRefusal: true }
        : { outcome: 'done', result }
    }).catch(() => ({ outcome: 'unknown', reason: 'the coordination store was closed' }))
  }

  grantLease(ttlMs: number): Promise<CoordinationLease> {
    return this.#request(() => this.#service.grantLease(ttlMs))
  }

  keepAlive(leaseId: string): Promise<'alive' | 'expired'> {
    return this.#request(() => this.#service.keepAlive(leaseId))
  }

  revokeLease(leaseId: string): Promise<void> {
    return this.#request(() => this.#service.state.revokeLease(leaseId))
  }

  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    let closed = this.#closed
    const deliver = (call: () => void): void => {
      this.#clock.schedule(ONE_WAY_MS, () => {
        if (!closed) call()
      })
    }
    const started: CoordinationWatch[] = []
    this.#clock.schedule(ONE_WAY_MS, () => {
      if (closed) return
      const there = this.#service.watches.add(prefix, {
        onEvents: (events, revision) => deliver(() => watcher.onEvents(events, revision)),
        onReset: (entries, revision) => deliver(() => watcher.onReset(entries, revision)),
      })
      started.push(there)
      there.start()
    })
    const watch = {
      close: () => {
        closed = true
        for (const there of started) there.close()
        this.#watches.delete(watch)
      },
    }
    this.#watches.add(watch)
    return watch
  }

  async compact(revision: number): Promise<void> {
    const refused = await this.#request(() => this.#service.state.compact(revision))
    if (refused !== undefined) throw new StoreRefusal(refused.refused)
  }

  status(): Promise<CoordinationStoreStatus> {
    return this.#request(() => {
      const { sizeBytes } = this.#service.state
      const { quotaBytes } = this.#service
      return { sizeBytes, sizeInUseBytes: sizeBytes, quotaBytes, alarm: undefined, version: 'simulated' }
    })
  }

  close(): Promise<void> {
    this.#closed = true
    for (const watch of [...this.#watches]) watch.close()
    for (const end of [...this.#pendingCalls]) end()
    return Promise.resolve()
  }

  #request<T>(execute: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#closed) {
        reject(storeClosed())
        return
      }
      const end = (): void => {
        this.#pendingCalls.delete(end)
        reject(storeClosed())
      }
      this.#pendingCalls.add(end)
      this.#clock.schedule(ONE_WAY_MS, () => {
        const answer = execute()
        this.#service.settle()
        this.#clock.schedule(ONE_WAY_MS, () => {
          this.#pendingCalls.delete(end)
          resolve(answer)
        })
      })
    })
  }
}
