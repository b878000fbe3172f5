import type { IRangeRequest } from 'etcd3'
import { GrapevineError } from '../../core/errors.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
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
import { StoreRefusal } from '../store/store-refusal.ts'
import { transactionFault } from '../store/transaction-rules.ts'
import type { EtcdAccess } from './etcd-access.ts'
import { EtcdCalls, type Call } from './etcd-calls.ts'
import { EtcdEndpoints } from './etcd-endpoints.ts'
import { etcdFault, NEEDS_OPERATOR, type EtcdFault } from './etcd-faults.ts'
import { toEntry } from './etcd-messages.ts'
import type { EtcdTarget } from './etcd-request.ts'
import { faultsOfVersion, isSupportedVersion } from './etcd-versions.ts'
import { BrokenWatches } from './broken-watches.ts'
import { EtcdWatch } from './etcd-watch.ts'
import { ExportedQuota, exportedQuota } from './exported-quota.ts'
import { LeaseRenewals } from './lease-renewals.ts'
import { LeaseThread } from './lease-thread.ts'
import { OneCluster } from './one-cluster.ts'
import { readRange } from './read-range.ts'
import { encodeTxnRequest } from './txn-request.ts'

const ALREADY_COMPACTED = 'required revision has been compacted'
const MAY_NOT_COMPACT =
  'only users with the role root may compact this etcd; unless auto-compaction is already enabled, start its members with ' +
  '--auto-compaction-mode=periodic --auto-compaction-retention=5m'
/** Placeholder status for an etcd that reveals its status only to the root role. */
const STATUS_HIDDEN: CoordinationStoreStatus = {
  sizeBytes: 0,
  sizeInUseBytes: 0,
  quotaBytes: undefined,
  quotaSource: 'hidden',
  alarm: undefined,
  version: 'unknown',
}

export interface EtcdCoordinationOptions extends BasePorts {
  /** URLs of etcd's client listeners, e.g. `http://10.0.0.1:2379`. */
  readonly endpoints: readonly string[]
  /** Certificates and credentials. Default: none. */
  readonly access?: EtcdAccess
  /** Key read at startup; the etcd user must be allowed to read it. Default `/grapevine/`. */
  readonly probeKey?: string
  /**
   * Deadline for each request, including its retries. Each page of a range read has its own. It does not apply to watch streams
   * or to `LeaseThread`. Default 3000.
   */
  readonly timeoutMs?: number
  /** etcd's `--quota-backend-bytes`; 0 for no quota. etcd's own value applies if it is lower. Default: that value, else 2 GiB. */
  readonly quotaBytes?: number | undefined
  /** True if the endpoints are the voters of a managed etcd. */
  readonly isManaged?: boolean
}

/**
 * The coordination store on etcd 3.4 or later, using etcd3's raw calls. etcd3's retries are disabled. Its lease and
 * election helpers are not used because their automatic renewals and campaigns take no deadline; for its watcher, see `EtcdWatch`.
 *
 * Invariant: a transaction that may have been applied returns `unknown`. Other requests are retried on the next
 * endpoint until the deadline, unless etcd refuses them.
 */
export class EtcdCoordinationStore implements CoordinationStore {
  readonly leaseStandby: LeaseThread
  readonly #options: EtcdCoordinationOptions
  readonly #timeoutMs: number
  readonly #probeKey: Buffer
  readonly #endpoints: EtcdEndpoints
  readonly #cluster: OneCluster
  readonly #calls: EtcdCalls
  readonly #renewals: LeaseRenewals
  readonly #watches = new Set<EtcdWatch>()
  readonly #broken: BrokenWatches
  readonly #quota: ExportedQuota
  /** True from a transaction's NOSPACE response until etcd accepts a transaction with a put directly in its `success` list. */
  #isFull = false
  #closed: Promise<void> | undefined

  /**
   * Resolves once an endpoint has served a linearizable read. Throws ETCD_UNREACHABLE if none does in time,
   * ETCD_REFUSED for a fault in TLS, credentials or endpoints, ETCD_UNSUPPORTED if etcd is older than 3.4, and
   * COORDINATION_UNAVAILABLE if the request for its version fails.
   */
  static async connect(options: EtcdCoordinationOptions): Promise<EtcdCoordinationStore> {
    const store = new EtcdCoordinationStore(options)
    try {
      const refusal = await store.#refusalAtStart()
      if (refusal !== undefined) throw refusal
      return store
    } catch (error) {
      await store.close()
      throw error
    }
  }

  private constructor(options: EtcdCoordinationOptions) {
    this.#options = options
    this.#timeoutMs = options.timeoutMs ?? 3000
    this.#probeKey = Buffer.from(options.probeKey ?? '/grapevine/')
    this.#endpoints = new EtcdEndpoints(options.endpoints, options.access, options.clock)
    this.#cluster = new OneCluster(this.#endpoints, this.#probeKey, options.isManaged)
    this.#broken = new BrokenWatches(options.logger)
    this.#quota = new ExportedQuota(
      () => exportedQuota(options.endpoints, options.access ?? {}),
      options.clock,
    )
    this.#calls = new EtcdCalls(this.#endpoints, this.#cluster, this.#timeoutMs, options)
    this.#renewals = new LeaseRenewals(options.clock)
    const target = (): EtcdTarget | undefined => {
      const { current } = this.#endpoints
      return this.#cluster.isAdmitted(current) ? current.target : undefined
    }
    this.leaseStandby = new LeaseThread({ ...options, target })
  }

  async get(key: string): Promise<{ entry: CoordinationEntry | undefined; revision: number }> {
    const request = { key: Buffer.from(key) }
    const response = await this.#repeat((client, options) => client.kv.range(request, options))
    return { entry: response.kvs.map(toEntry)[0], revision: Number(response.header.revision) }
  }

  range(prefix: string, pageEntries?: number): ReturnType<CoordinationStore['range']> {
    const ask = (request: IRangeRequest) =>
      this.#repeat((client, options) => client.kv.range(request, options))
    return readRange(ask, prefix, pageEntries)
  }

  async transact(transaction: CoordinationTransaction): Promise<CoordinationOutcome> {
    const refused =
      this.#closed === undefined ? transactionFault(transaction) : 'the coordination store is closed'
    if (refused !== undefined) return { outcome: 'unavailable', reason: refused, isRefusal: true }
    const request = encodeTxnRequest(transaction)
    const wasFull = this.#isFull
    const answer = await this.#calls.write((client, options) => client.transact(request, options))
    if (answer === 'closed') return { outcome: 'unknown', reason: 'the coordination store was closed' }
    if ('value' in answer) {
      this.#isFull &&= !transaction.success.some(({ type }) => type === 'put')
      return { outcome: 'done', result: answer.value }
    }
    const { kind, name, reason, isStanding } = answer.fault
    if (kind === 'unknown') return { outcome: 'unknown', reason, isStanding }
    if (kind === 'refused' && name === 'no-space') {
      this.#isFull = true
      // Until its alarm is raised, etcd may apply a transaction and still respond with NOSPACE.
      // etcd raises the alarm before that response, so a transaction sent afterwards (`wasFull`) was not applied.
      if (!wasFull) return { outcome: 'unknown', reason, isRefusal: true, isStanding }
    }
    return { outcome: 'unavailable', reason, isRefusal: kind === 'refused', isStanding }
  }

  async grantLease(ttlMs: number): Promise<CoordinationLease> {
    const request = { TTL: Math.ceil(ttlMs / 1000) }
    const response = await this.#repeat((client, options) => client.leaseClient.leaseGrant(request, options))
    return { leaseId: response.ID, ttlMs: Number(response.TTL) * 1000 }
  }

  keepAlive(leaseId: string): Promise<'alive' | 'expired'> {
    return this.#repeat((client, { deadline }) => this.#renewals.renew(client, leaseId, deadline))
  }

  async revokeLease(leaseId: string): Promise<void> {
    const answer = await this.#calls.repeat((client, options) =>
      client.leaseClient.leaseRevoke({ ID: leaseId }, options),
    )
    if ('fault' in answer && answer.fault.reason !== 'lease not found') throw unavailable(answer.fault)
  }

  watch(prefix: string, watcher: CoordinationWatcher): CoordinationWatch {
    if (this.#closed !== undefined) return { close: () => {} }
    const context = { ...this.#options, endpoints: this.#endpoints, broken: this.#broken }
    const watch = new EtcdWatch({ ...context, range: listed => this.range(listed) }, prefix, watcher)
    this.#watches.add(watch)
    return {
      close: () => {
        watch.close()
        this.#watches.delete(watch)
      },
    }
  }

  async compact(revision: number): Promise<void> {
    const answer = await this.#calls.repeat((client, options) =>
      client.kv.compact({ revision: String(revision) }, options),
    )
    if (!('fault' in answer) || answer.fault.reason.includes(ALREADY_COMPACTED)) return
    if (answer.fault.name !== 'forbidden') throw unavailable(answer.fault)
    if (!(await this.#isCompacted(revision))) throw new StoreRefusal(MAY_NOT_COMPACT, true)
  }

  /** Sizes are those of the responding member, and vary with fragmentation. Alarms are cluster-wide. */
  async status(): Promise<CoordinationStoreStatus> {
    return this.#quota.correct(await this.#memberStatus())
  }

  async #memberStatus(): Promise<CoordinationStoreStatus> {
    const answer = await this.#calls.repeat((client, options) =>
      client.status(this.#options.quotaBytes, options),
    )
    if ('value' in answer) return answer.value
    if (answer.fault.name === 'forbidden') return STATUS_HIDDEN
    throw unavailable(answer.fault)
  }

  /** Asks every endpoint at once, and returns those that do not respond or have no leader. Never rejects. */
  async findFailingEndpoints(): Promise<string[]> {
    const deadline = this.#options.clock.wallNow() + this.#timeoutMs
    const probes = this.#endpoints.all.map(async endpoint => {
      try {
        await endpoint.authenticate(deadline)
        // A serializable read involves no other member.
        await endpoint.client.kv.range({ key: this.#probeKey, serializable: true }, { deadline })
        return []
      } catch (error) {
        return etcdFault(error).kind === 'refused' ? [] : [endpoint.url]
      }
    })
    return (await Promise.all(probes)).flat()
  }

  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  /** Returns the error that prevents starting with this etcd, if any. Lesser problems are logged as warnings. */
  async #refusalAtStart(): Promise<GrapevineError | undefined> {
    const endpoints = this.#options.endpoints.join(', ')
    const refused = (reason: string): GrapevineError =>
      new GrapevineError(
        'ETCD_REFUSED',
        `etcd at ${endpoints} cannot be used, so this node cannot join its cluster: ${reason}`,
      )
    if (this.#endpoints.all.length > 1) {
      const conflict = await this.#cluster.choose(this.#options.clock.wallNow() + this.#timeoutMs / 2)
      if (conflict !== undefined) {
        return refused(
          `the endpoints belong to different etcd clusters (${conflict}); list the members of only one cluster in coordination.etcd.endpoints`,
        )
      }
    }
    const answer = await this.#calls.repeat((client, options) =>
      client.kv.range({ key: this.#probeKey }, options),
    )
    if ('value' in answer) return this.#refusalOfVersion()
    const { name, reason } = answer.fault
    if (NEEDS_OPERATOR.has(name)) return refused(reason)
    if (this.#options.isManaged === true)
      return new GrapevineError(
        'ETCD_UNREACHABLE',
        `the managed etcd at ${endpoints} is not available; start a majority of the voters with "grapevine start" or ` +
          '"grapevine etcd run". A new cluster also needs the voter on which you ran "grapevine init", or else "grapevine etcd init" on one voter. "grapevine etcd status" shows details',
      )
    return new GrapevineError(
      'ETCD_UNREACHABLE',
      `no etcd endpoint answered within ${this.#timeoutMs} ms (${endpoints}: ${reason}); ` +
        'this node cannot join the cluster without it: start etcd, or correct coordination.etcd.endpoints',
    )
  }

  async #refusalOfVersion(): Promise<GrapevineError | undefined> {
    const { logger, endpoints } = this.#options
    const status = await this.#memberStatus()
    if (status === STATUS_HIDDEN) {
      logger.warn(
        'etcd reports its size only to the root role, so there will be no warning before it is full; upgrade to a later patch release',
        { event: 'etcd.size-unavailable' },
      )
      return undefined
    }
    const { version } = status
    for (const fault of faultsOfVersion(version)) {
      logger.warn('this etcd version has a known bug', { event: 'etcd.version-buggy', version, fault })
    }
    if (isSupportedVersion(version)) return undefined
    return new GrapevineError(
      'ETCD_UNSUPPORTED',
      `etcd at ${endpoints.join(', ')} has version ${version}, which is not supported; use etcd 3.4 or later`,
    )
  }

  async #close(): Promise<void> {
    for (const watch of this.#watches) watch.close()
    this.#renewals.close()
    await Promise.all([this.#calls.close(), this.leaseStandby.close()])
    this.#endpoints.close()
  }

  async #repeat<T>(call: Call<T>): Promise<T> {
    const answer = await this.#calls.repeat(call)
    if ('fault' in answer) throw unavailable(answer.fault)
    return answer.value
  }

  /** True if etcd has compacted the history before `revision`. Needs only read permission. */
  async #isCompacted(revision: number): Promise<boolean> {
    const request = { key: this.#probeKey, revision: String(revision - 1) }
    const answer = await this.#calls.repeat((client, options) => client.kv.range(request, options))
    return 'fault' in answer && answer.fault.reason.includes(ALREADY_COMPACTED)
  }
}

function unavailable(fault: EtcdFault): GrapevineError {
  if (fault.kind === 'refused') return new StoreRefusal(`etcd refused: ${fault.reason}`, fault.isStanding)
  return new GrapevineError('COORDINATION_UNAVAILABLE', `etcd is unavailable: ${fault.reason}`)
}
