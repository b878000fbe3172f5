/**
 * One process's client of the simulated coordination service, with realistic failures: delayed requests that execute
 * long after the caller timed out, lost responses, refused connections, and watches that resume after a gap.
 *
 * It keeps the `CoordinationStore` guarantees: a transaction with the outcome `unavailable` had no effect, and a watch
 * misses nothing between two resets.
 */
import { StoreRefusal } from '../../coordination/store/store-refusal.ts'
import { GrapevineError } from '../../core/errors.ts'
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
import type { Random } from '../../core/ports/random.ts'
import type { SimCoordinationService } from '../ports/sim-coordination-store.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'
import type { LeaseLog } from './lease-log.ts'
import { type NetworkConditions, type Site, STORE } from './network-conditions.ts'
import { Pipe } from './pipe.ts'
import type { ProcessClock } from './process-clock.ts'
import type { Trace } from './trace.ts'
import { storeClosed } from '../../coordination/store/store-calls.ts'

const TIMEOUT_MS = 3000
const RECONNECT_MS = 200
const REQUEST_BYTES = 200

/** The state of the coordination service, as set by injected faults. */
export interface StoreAvailability {
  /** True if the store is down: connections are refused and nothing is executed. */
  isDown: boolean
  /** True during a leader election: every request returns an error, but each is executed with probability 0.5. */
  isElecting: boolean
}

export interface StoreClientContext {
  readonly service: SimCoordinationService
  readonly availability: StoreAvailability
  readonly clock: VirtualClock
  readonly conditions: NetworkConditions
  readonly random: Random
  readonly trace: Trace
  /** Called when a site's lease is granted or renewed. */
  onRenewed?(site: Site): void
  /** Receives the leases and writes of this client when the store executes them. */
  readonly leaseLog?: LeaseLog
}

interface ActiveWatch {
  readonly prefix: string
  readonly watcher: CoordinationWatcher
  /** Stops the watch on its current connection and discards the events still in transit. */
  detach: (() => void) | undefined
  isClosed: boolean
}

export class StoreClient implements CoordinationStore {
  readonly #context: StoreClientContext
  readonly #site: Site
  readonly #process: ProcessClock
  readonly #watched = new Set<ActiveWatch>()
  /** Callbacks that reject the pending calls when the client closes. */
  readonly #pendingCalls = new Set<() => void>()
  #requests: Pipe
  #responses: Pipe
  #connection = 0
  #isReconnecting = false
  #isWatching = true
  #isClosed = false

  constructor(context: StoreClientContext, site: Site, process: ProcessClock) {
    this.#context = context
    this.#site = site
    this.#process = process
    this.#requests = this.#openPipe(site, STORE)
    this.#responses = this.#openPipe(STORE, site)
  }

  get watchers(): readonly CoordinationWatcher[] {
    return Array.from(this.#watched, ({ watcher }) => watcher)
  }

  get(key: string): Promise<{ entry: CoordinationEntry | undefined; revision: number }> {
    const { state } = this.#context.service
    return this.#request(() => ({ entry: state.get(key), revision: state.revision }))
  }

  range(prefix: string): Promise<{ entries: readonly CoordinationEntry[]; revision: number }> {
    const { state } = this.#context.service
    return this.#request(() => ({ entries: state.range(prefix), revision: state.revision }))
  }

  async transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    if (this.#isClosed) return { outcome: 'unavailable', reason: 'the coordination store is closed' }
    let isSent = true
    try {
      return await this.#request(
        (): CoordinationOutcome => {
          const result = this.#context.service.state.transact(transaction)
          if ('succeeded' in result && result.succeeded) this.#context.leaseLog?.applied(transaction.success)
          return 'refused' in result
            ? { outcome: 'unavailable', reason: result.refused, isRefusal: true }
            : { outcome: 'done', result }
        },
        () => (isSent = false),
      )
    } catch (error) {
      return { outcome: isSent ? 'unknown' : 'unavailable', reason: String(error) }
    }
  }

  grantLease(ttlMs: number): Promise<CoordinationLease> {
    return this.#request(() => {
      this.#context.onRenewed?.(this.#site)
      const lease = this.#context.service.grantLease(ttlMs)
      this.#context.leaseLog?.granted(lease.leaseId, ttlMs)
      return lease
    })
  }

  keepAlive(leaseId: string): Promise<'alive' | 'expired'> {
    return this.#request(() => {
      const state = this.#context.service.keepAlive(leaseId)
      if (state !== 'alive') return state
      this.#context.onRenewed?.(this.#site)
      this.#context.leaseLog?.renewed(leaseId)
      return state
    })
  }

  revokeLease(leaseId: string): Promise<void> {
    return this.#request(() => this.#context.service.state.revokeLease(leaseId))
  }

  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    const watched: ActiveWatch = { prefix, watcher, detach: undefined, isClosed: this.#isClosed }
    this.#watched.add(watched)
    this.#attach(watched)
    return {
      close: () => {
        watched.isClosed = true
        watched.detach?.()
        this.#watched.delete(watched)
      },
    }
  }

  async compact(revision: number): Promise<void> {
    const refused = await this.#request(() => this.#context.service.state.compact(revision))
    if (refused !== undefined) throw new StoreRefusal(refused.refused)
  }

  status(): Promise<CoordinationStoreStatus> {
    return this.#request(() => {
      const { sizeBytes } = this.#context.service.state
      return {
        sizeBytes,
        sizeInUseBytes: sizeBytes,
        quotaBytes: this.#context.service.quotaBytes,
        alarm: undefined,
        version: 'simulated',
      }
    })
  }

  close(): Promise<void> {
    this.crash()
    for (const end of [...this.#pendingCalls]) end()
    return Promise.resolve()
  }

  /** Simulates a process crash: sent requests may still arrive, but no responses return. */
  crash(): void {
    this.#isClosed = true
    for (const watched of this.#watched) watched.detach?.()
    this.#responses.close()
  }

  /** Breaks or restores all watches. A restored watch receives a reset instead of the events it missed. */
  setWatching(isWatching: boolean): void {
    this.#isWatching = isWatching
    for (const watched of this.#watched) {
      watched.detach?.()
      if (isWatching && !this.#isReconnecting && !this.#isClosed) this.#attach(watched)
    }
  }

  /** Breaks the connection: in-flight responses are lost and watches restart. */
  reconnect(): void {
    if (this.#isClosed || this.#isReconnecting) return
    this.#isReconnecting = true
    this.#context.trace.detail(this.#site, 'reconnects to the coordination store')
    this.#connection++
    for (const watched of this.#watched) watched.detach?.()
    this.#responses.close()
    this.#responses = this.#openPipe(STORE, this.#site)
    // Leave the old request pipe open: requests sent on the old connection may still arrive.
    this.#requests = this.#openPipe(this.#site, STORE)
    this.#process.schedule(RECONNECT_MS, () => {
      this.#isReconnecting = false
      for (const watched of this.#watched) this.#attach(watched)
    })
  }

  #attach(watched: ActiveWatch): void {
    if (!this.#isWatching) return
    const connection = this.#connection
    let isOver = false
    watched.detach = () => (isOver = true)
    const deliver = (call: () => void): void => {
      this.#responses.push(REQUEST_BYTES, () =>
        this.#process.deliver(() => {
          if (!isOver && !watched.isClosed) call()
        }),
      )
    }
    this.#requests.push(REQUEST_BYTES, () => {
      if (isOver || watched.isClosed || connection !== this.#connection) return
      if (this.#context.availability.isDown) {
        this.#process.schedule(RECONNECT_MS, () => this.reconnect())
        return
      }
      const { watcher } = watched
      const there = this.#context.service.watches.add(watched.prefix, {
        onEvents: (events, revision) => deliver(() => watcher.onEvents(events, revision)),
        onReset: (entries, revision) => deliver(() => watcher.onReset(entries, revision)),
      })
      watched.detach = () => {
        isOver = true
        there.close()
      }
      there.start()
    })
  }

  /** Sends a request. `onNotSent` is called if the connection was refused, so the request had no effect. */
  #request<T>(execute: () => T, onNotSent: () => void = () => undefined): Promise<T> {
    const { service, availability, random, trace } = this.#context
    return new Promise((resolve, reject) => {
      if (this.#isClosed) {
        reject(storeClosed())
        return
      }
      let hasFailed = false
      let isDropped = false
      const fail = (error: Error): void => {
        hasFailed = true
        this.#pendingCalls.delete(end)
        timer.cancel()
        reject(error)
      }
      const end = (): void => fail(storeClosed())
      const timer = this.#process.schedule(TIMEOUT_MS, () => {
        isDropped = random.fraction() < 0.5
        trace.detail(this.#site, 'coordination store request timed out')
        fail(unavailable('request timed out'))
      })
      this.#pendingCalls.add(end)
      const answers = this.#responses
      this.#requests.push(REQUEST_BYTES, () => {
        if (isDropped) return
        if (availability.isDown) {
          this.#process.deliver(() => {
            if (hasFailed) return
            onNotSent()
            fail(unavailable('connection refused'))
          })
          return
        }
        if (availability.isElecting) {
          if (random.fraction() < 0.5) {
            execute()
            service.settle()
          }
          answers.push(REQUEST_BYTES, () =>
            this.#process.deliver(() => {
              if (!hasFailed) fail(unavailable('leader changed'))
            }),
          )
          return
        }
        const answer = execute()
        service.settle()
        answers.push(REQUEST_BYTES, () =>
          this.#process.deliver(() => {
            if (hasFailed) return
            timer.cancel()
            this.#pendingCalls.delete(end)
            resolve(answer)
          }),
        )
      })
    })
  }

  #openPipe(from: Site, to: Site): Pipe {
    return new Pipe(this.#context.clock, this.#context.conditions, from, to)
  }
}

function unavailable(why: string): GrapevineError {
  return new GrapevineError('COORDINATION_UNAVAILABLE', `the simulated store: ${why}`)
}
