import type { EtcdEndpoint, EtcdEndpoints } from './etcd-endpoints.ts'

/** Error text for an endpoint of another etcd cluster. `etcdFault` matches on it. */
const OTHER_CLUSTER = 'this endpoint belongs to another etcd cluster'

/** Exists in a managed etcd once a majority of the voters has joined it. Of two new clusters, only one can get that far. */
export const FORMED_KEY = Buffer.from('/grapevine-managed-etcd/formed')

/**
 * Pins a node to one etcd cluster even if an endpoint belongs to another. Nodes that claimed a session in different
 * clusters would both own it.
 *
 * The cluster is the one that most responding endpoints report at startup. It changes only if etcd appears to have been rebuilt: one
 * of its endpoints reports a new cluster id, and no endpoint responds with the old one. Invariant: if there are several endpoints,
 * `EtcdCalls` uses an endpoint only after that endpoint has reported its cluster id, initially and again after each call to `left`.
 */
export class OneCluster {
  readonly #endpoints: EtcdEndpoints
  readonly #probeKey: Buffer
  readonly #isManaged: boolean
  #clusterId: string | undefined
  readonly #reportedIds = new Map<EtcdEndpoint, string>()
  readonly #admitted = new Set<EtcdEndpoint>()

  /**
   * `probeKey` is a key that the etcd user may read. If `isManaged`, an endpoint counts as responding only if it has `FORMED_KEY`, and
   * every endpoint counts as a former member: a voter's own member is usually not up yet when the voter starts.
   */
  constructor(endpoints: EtcdEndpoints, probeKey: Buffer, isManaged = false) {
    this.#endpoints = endpoints
    this.#probeKey = isManaged ? FORMED_KEY : probeKey
    this.#isManaged = isManaged
  }

  /** Picks the cluster with the most responding endpoints. Returns a description of the conflict on a tie, otherwise undefined. */
  async choose(deadline: number): Promise<string | undefined> {
    await Promise.allSettled(this.#endpoints.all.map(endpoint => this.#ask(endpoint, deadline)))
    const members = Map.groupBy(
      this.#reportedIds.keys(),
      endpoint => this.#reportedIds.get(endpoint) as string,
    )
    const [first, second] = [...members].sort(([, a], [, b]) => b.length - a.length)
    if (first !== undefined && first[1].length === second?.[1].length) {
      return [first, second].map(([id, of]) => `${of.map(({ url }) => url).join(', ')} to ${id}`).join(', ')
    }
    this.#clusterId = first?.[0]
    return undefined
  }

  isAdmitted(endpoint: EtcdEndpoint): boolean {
    return this.#endpoints.all.length === 1 || this.#admitted.has(endpoint)
  }

  /**
   * Verifies `endpoint` unless it `isAdmitted`; await this before every call. Rejects if the endpoint fails or belongs to another
   * cluster, except that it switches to that cluster if etcd appears to have been rebuilt.
   */
  async admit(endpoint: EtcdEndpoint, deadline: number): Promise<void> {
    if (this.isAdmitted(endpoint)) return
    const wasMember = this.#isManaged || this.#reportedIds.get(endpoint) === this.#clusterId
    const clusterId = await this.#ask(endpoint, deadline)
    if (this.#clusterId !== undefined && clusterId !== this.#clusterId) {
      if (!wasMember || (await this.#isServed(deadline))) throw new Error(OTHER_CLUSTER)
    }
    this.#clusterId = clusterId
    this.#admitted.add(endpoint)
  }

  /** Called when an endpoint fails. It must be verified again, since a different server may replace it. */
  left(endpoint: EtcdEndpoint): void {
    this.#admitted.delete(endpoint)
  }

  /** True if any endpoint still serves the cluster in use. */
  async #isServed(deadline: number): Promise<boolean> {
    const asked = this.#endpoints.all.map(endpoint => this.#ask(endpoint, deadline).catch(() => undefined))
    return (await Promise.all(asked)).includes(this.#clusterId)
  }

  async #ask(endpoint: EtcdEndpoint, deadline: number): Promise<string> {
    await endpoint.authenticate(deadline)
    // A serializable read, because a learner refuses linearizable ones.
    const { header, kvs } = await endpoint.client.kv.range(
      { key: this.#probeKey, serializable: true },
      { deadline },
    )
    if (this.#isManaged && kvs.length === 0) throw new Error('a majority of the voters has not joined yet')
    this.#reportedIds.set(endpoint, header.cluster_id)
    return header.cluster_id
  }
}
