import type { BasePorts } from '../../core/ports/base-ports.ts'
import { Backoff, pause } from '../../core/backoff.ts'
import type { EtcdClient } from './etcd-client.ts'
import type { EtcdEndpoint, EtcdEndpoints } from './etcd-endpoints.ts'
import { etcdFault, NEEDS_OPERATOR, type EtcdFault, type EtcdFaultName } from './etcd-faults.ts'
import type { OneCluster } from './one-cluster.ts'
import { storeClosed } from '../store/store-calls.ts'

const RETRY_PAUSE_FIRST_MS = 100
const RETRY_PAUSE_MAX_MS = 500
/** Faults specific to one endpoint. They are logged as `etcd.endpoint-skipped` and rank lowest in `weight`. */
const SKIPPED_FAULTS: ReadonlySet<EtcdFaultName> = new Set<EtcdFaultName>(['learner', 'other-cluster'])

export type Call<T> = (client: EtcdClient, options: { readonly deadline: number }) => Promise<T>
type Answer<T> = { readonly value: T } | { readonly fault: EtcdFault }

/**
 * Runs calls against etcd: authenticates, fails over to the next endpoint and retries until the deadline.
 *
 * Invariant: `write` tries a call again only if the call definitely was never sent or was not accepted.
 */
export class EtcdCalls {
  readonly #endpoints: EtcdEndpoints
  readonly #cluster: OneCluster
  readonly #ports: BasePorts
  readonly #timeoutMs: number
  /** Timeout for one attempt of an idempotent call, short enough that every endpoint gets a turn. */
  readonly #attemptMs: number
  readonly #skipped = new Set<EtcdEndpoint>()
  /** Calls in flight, each with the function that settles it early. */
  readonly #inFlight = new Map<Promise<unknown>, (closed: 'closed') => void>()
  #isClosed = false

  constructor(endpoints: EtcdEndpoints, cluster: OneCluster, timeoutMs: number, ports: BasePorts) {
    this.#endpoints = endpoints
    this.#cluster = cluster
    this.#ports = ports
    this.#timeoutMs = timeoutMs
    this.#attemptMs = timeoutMs / endpoints.all.length
  }

  /** Runs an idempotent call. Rejects only with COORDINATION_CLOSED. */
  async repeat<T>(call: Call<T>): Promise<Answer<T>> {
    const answer = this.#isClosed ? 'closed' : await this.#unlessClosed(this.#attempt(call, 'unknown'))
    if (answer !== 'closed') return answer
    throw storeClosed()
  }

  /** Runs a write. Returns `closed` if the store was closed while it was in flight. */
  write<T>(call: Call<T>): Promise<Answer<T> | 'closed'> {
    return this.#unlessClosed(this.#attempt(call, 'notSent'))
  }

  /** Settles the calls in flight as closed, and resolves once the underlying gRPC calls have ended. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const settle of this.#inFlight.values()) settle('closed')
    await Promise.allSettled(this.#inFlight.keys())
  }

  /**
   * Resolves to `closed` early if the store is closed. `Promise.race` against one shared promise would instead retain
   * every response until the store closes.
   */
  #unlessClosed<T>(answer: Promise<T>): Promise<T | 'closed'> {
    return new Promise((resolve, reject) => {
      this.#inFlight.set(answer, resolve)
      void answer.then(resolve, reject).then(() => this.#inFlight.delete(answer))
    })
  }

  /** Tries the endpoints in turn. Resends after an unknown outcome only if `repeatable` is `unknown`. Never rejects. */
  async #attempt<T>(call: Call<T>, repeatable: 'notSent' | 'unknown'): Promise<Answer<T>> {
    const { clock, random } = this.#ports
    const endMs = clock.now() + this.#timeoutMs
    const attemptMs = repeatable === 'unknown' ? this.#attemptMs : this.#timeoutMs
    const backoff = new Backoff(clock, random, RETRY_PAUSE_FIRST_MS, RETRY_PAUSE_MAX_MS)
    const endpointCount = this.#endpoints.all.length
    let logins = 0
    const faults = new Map<EtcdEndpoint, EtcdFault>()
    for (let attempt = 1; ; attempt++) {
      const endpoint = this.#endpoints.current
      const leftMs = Math.min(attemptMs, endMs - clock.now())
      const wallMs = clock.wallNow()
      let isSent = false
      try {
        await this.#cluster.admit(endpoint, wallMs + Math.min(leftMs, this.#attemptMs))
        await endpoint.authenticate(wallMs + leftMs)
        isSent = true
        const value = await call(endpoint.client, { deadline: wallMs + leftMs })
        this.#skipped.delete(endpoint)
        return { value }
      } catch (error) {
        const fault = etcdFault(error)
        const isTokenOver = fault.name === 'token-unknown'
        const kind = isTokenOver || (!isSent && fault.kind === 'unknown') ? 'notSent' : fault.kind
        // A refusal from an endpoint not verified to be in this cluster is not final in the first round: the next endpoint may accept.
        const isFinal = this.#cluster.isAdmitted(endpoint) || attempt >= endpointCount
        if (kind === 'refused' && isFinal) return { fault }
        const earlier = faults.get(endpoint)
        if (earlier === undefined || !explains(earlier, fault)) {
          faults.delete(endpoint)
          faults.set(endpoint, fault)
        }
        let pauseMs = 0
        if (isTokenOver) {
          // Back off: users and roles may be changed repeatedly, and with JWT each change invalidates all tokens.
          if (logins++ > 0) pauseMs = backoff.next()
        } else {
          if (SKIPPED_FAULTS.has(fault.name)) this.#skip(endpoint, fault.reason)
          this.#cluster.left(endpoint)
          this.#endpoints.moveOnFrom(endpoint)
          if (attempt % endpointCount === 0) pauseMs = backoff.next()
        }
        const isLast = this.#isClosed || clock.now() + pauseMs >= endMs
        if (isLast || (kind === 'unknown' && repeatable === 'notSent'))
          return { fault: { ...mostInformative([...faults.values()]), kind } }
        if (pauseMs > 0) await pause(clock, pauseMs)
      }
    }
  }

  #skip(endpoint: EtcdEndpoint, reason: string): void {
    if (this.#skipped.has(endpoint)) return
    this.#skipped.add(endpoint)
    this.#ports.logger.warn('skipping an etcd endpoint that cannot serve requests', {
      event: 'etcd.endpoint-skipped',
      endpoint: endpoint.url,
      reason,
    })
  }
}

/** A rejected certificate can also show as a plain reset, and the last attempt may only run out of time. */
function explains(earlier: EtcdFault, later: EtcdFault): boolean {
  if (earlier.name === 'name-unknown' || earlier.name === 'no-connection') return later.name === 'late'
  return NEEDS_OPERATOR.has(earlier.name) && !NEEDS_OPERATOR.has(later.name)
}

/** Returns the last fault of the highest weight. */
function mostInformative(faults: readonly EtcdFault[]): EtcdFault {
  return faults.reduce((best, fault) => (weight(fault) >= weight(best) ? fault : best))
}

/** Ranks a fault by how well it explains why no endpoint succeeded. */
function weight({ name }: EtcdFault): number {
  return SKIPPED_FAULTS.has(name) ? 0 : NEEDS_OPERATOR.has(name) ? 2 : 1
}
