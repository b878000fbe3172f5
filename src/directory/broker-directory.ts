/** A broker's users, roles and tenants: follows the stored directory, confirms changes with the members, and runs the tenant census. */
import { ClusterDirectory } from '../../coordination/directory/cluster-directory.ts'
import type { CoordinationContext } from '../../coordination/coordination-context.ts'
import type { DirectoryCache } from '../../coordination/directory/directory-cache.ts'
import { decodeMember, withoutPending } from '../../coordination/records/member-record.ts'
import { configError } from '../../core/errors.ts'
import type { NodeId } from '../../core/ids.ts'
import type { DirectoryNotice, MemberSequence } from '../../core/ports/operator/users.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { Feature } from '../../core/ports/feature.ts'
import type { TimelineMemory } from '../../core/ports/storage/timeline-memory.ts'
import type { TenantRegistry } from '../../core/ports/tenants.ts'
import { ClusterCensus } from './tenants/cluster-census.ts'
import { MissedDeletions } from './tenants/missed-deletions.ts'
import { RetainedPurge } from './tenants/retained-purge.ts'
import type { PurgeContext } from './tenants/tenant-purge.ts'
import { DirectoryRequests, type RequestContext } from './directory-requests.ts'

type Parts = PurgeContext['broker']

/** The state that `BrokerPorts.access` reads, and that the broker keeps current. */
export interface UserPorts {
  /** The value of `auth.directory`. */
  readonly isEnabled: boolean
  readonly cache: DirectoryCache
  readonly tenants: TenantRegistry
  /** Present with `auth.postgres`. `refresh` rereads a user's row, and resolves when it is in effect. */
  readonly rows?: { refresh(name: string): Promise<void> } | undefined
}

interface DirectoryPorts extends CoordinationContext, RequestContext {
  readonly transport: PeerTransport
  readonly timelineMemory: TimelineMemory
}

export class BrokerDirectory implements Feature {
  readonly loadBefore = 'restore'
  readonly records: ClusterDirectory
  readonly census: ClusterCensus
  readonly requests: DirectoryRequests
  readonly deletions: MissedDeletions
  readonly #context: CoordinationContext
  readonly #users: UserPorts
  readonly #broker: Parts
  readonly #retainedPurge: RetainedPurge
  #loaded: Promise<void> | undefined

  constructor(users: UserPorts, ports: DirectoryPorts, broker: Parts) {
    const { coordinator } = broker
    this.#users = users
    this.#broker = broker
    this.#context = ports
    this.records = new ClusterDirectory({ ...ports, epoch: coordinator.epoch }, users.cache)
    this.deletions = new MissedDeletions(ports.timelineMemory, users.cache, ports.clock)
    this.#retainedPurge = new RetainedPurge(ports.clock, broker.mqtt.retained, users.tenants)
    this.census = new ClusterCensus({
      ...ports,
      broker,
      directory: this.records,
      tenants: users.tenants,
      retainedPurge: this.#retainedPurge,
    })
    if (users.isEnabled) coordinator.presence.catchUpBy(() => this.records.catchUp())
    this.requests = new DirectoryRequests(ports, {
      notice: notice => this.#apply(notice),
      census: async ({ sessions }) => this.census.report(sessions),
    })
  }

  /** Reads the directory and keeps following it. Restored sessions need it for their users' rights. Idempotent. */
  load(): Promise<void> {
    return (this.#loaded ??= this.#load())
  }

  /** Call once all stored messages are restored. `storedAtMs` is the wall clock time at which the node's store was last in use. */
  restored(storedAtMs: number): void {
    this.#retainedPurge.eraseMissed(this.#users.cache, storedAtMs)
    this.#broker.mqtt.sessions.orphans.discard(tenant => this.deletions.isMissed(tenant))
    this.deletions.follow()
  }

  stop(): void {
    this.census.stop()
    this.deletions.stop()
    this.records.follower.close()
  }

  /** Returns the members that serve clients, with each worker separately. */
  memberIds(): readonly NodeId[] {
    return this.#broker.coordinator.members
      .filter(({ promotedReplica }) => promotedReplica === undefined)
      .map(({ nodeId }) => nodeId)
  }

  /**
   * See `UserControl.notify`. A node that registered before a change is asked to confirm it, and one that registers later catches up
   * before it acts, so no node serves without a change that all have confirmed.
   */
  async notify(notice: DirectoryNotice): Promise<MemberSequence[]> {
    const known = this.memberIds()
    const responses = this.#askEach(known, notice)
    if (notice.head === undefined) return responses
    const serving = await this.#readServingNodes().catch(() => undefined)
    // Without the list, this member cannot confirm that the change is in effect everywhere.
    if (serving === undefined)
      return (await responses).map(member =>
        member.nodeId === this.#context.nodeId ? { ...member, sequence: null } : member,
      )
    const others = await this.#askEach(
      serving.filter(nodeId => !known.includes(nodeId)),
      notice,
    )
    return [...(await responses), ...others]
  }

  #askEach(members: readonly NodeId[], notice: DirectoryNotice): Promise<MemberSequence[]> {
    return Promise.all(
      members.map(async nodeId => ({
        nodeId,
        sequence: (await this.requests.ask(nodeId, 'notice', notice)) ?? null,
      })),
    )
  }

  /** Unlike `memberIds`, this includes members that a lagging watch has not reported, and unknown nodes that serve on peer leases. */
  async #readServingNodes(): Promise<NodeId[]> {
    const { store, keys } = this.#context
    const registered = withoutPending((await store.range(keys.members)).entries).flatMap(({ key, value }) => {
      const name = keys.parseMember(key)
      const member = name && decodeMember(name.nodeId, name.incarnation, value)
      return member === undefined || member.promotedReplica !== undefined ? [] : member.nodeId
    })
    return [...new Set([...registered, ...this.#broker.coordinator.unseen.nodeIds])]
  }

  async #load(): Promise<void> {
    const { cache, tenants, isEnabled } = this.#users
    await this.records.follower.start()
    if (tenants.active.size > 0 && !isEnabled)
      throw configError(
        'the cluster has tenants, which this node would not isolate; set auth.directory and auth.tenants',
      )
    this.census.start((member, sessions) => this.requests.ask(member, 'census', { sessions }))
    // The first read starts a scan of all sessions, which would load the cold ones if it ran during their restore.
    await cache.settled
  }

  async #apply({ head, refresh }: DirectoryNotice): Promise<number> {
    if (head !== undefined) await this.records.receive(head)
    if (refresh !== undefined) await this.#users.rows?.refresh(refresh)
    return this.records.cache.sequence
  }
}
