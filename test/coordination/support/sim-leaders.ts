import { limits } from '../../../core/limits.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { LeaderDuties } from '../../../coordination/leader/leader-duties.ts'
import { Leadership } from '../../../coordination/leader/leadership.ts'
import { encodeOwnership } from '../../../coordination/records/session-record.ts'
import { encodeWill } from '../../../coordination/records/will-record.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { ClientId, Incarnation, NodeId } from '../../../core/ids.ts'
import type { WillRecord } from '../../../core/ports/storage/session-journal.ts'
import { Timeline } from '../../../core/timeline.ts'
import { CutOffStore } from './cut-off-store.ts'
import { RecordingLogger } from './recording-logger.ts'

export const LEASE_TTL_MS = 10_000

/** A published will: which leader published it, when, and under which message id. */
export interface Firing {
  readonly by: NodeId
  readonly atMs: number
  readonly topic: string
  readonly id: string
}

/** A node reduced to leadership: a member key on a lease, the election and the leader's duties. */
export class SimLeader {
  readonly nodeId: NodeId
  readonly store: CutOffStore
  readonly logger = new RecordingLogger()
  readonly leadership: Leadership
  readonly duties: LeaderDuties
  readonly terms: string[] = []
  incarnation: Incarnation = 0
  mayTake = true
  /** Nodes whose failover is pending. */
  readonly awaited = new Set<NodeId>()
  /** The live nodes that are still starting. */
  readonly starting = new Set<NodeId>()
  /** While true, publishing a will is recorded but never completes. */
  isHolding = false
  readonly #cluster: SimLeaders
  readonly #live = new Map<string, { nodeId: NodeId; incarnation: Incarnation }>()
  leaseId = ''
  #isDead = false

  constructor(cluster: SimLeaders, nodeId: NodeId, seed: number) {
    const { clock, keys, service } = cluster
    this.#cluster = cluster
    this.nodeId = nodeId
    this.store = new CutOffStore(service.connect(), clock)
    const timeline = new Timeline(clock)
    const random = new SeededRandom(seed)
    const context = { store: this.store, clock, timeline, keys, random, logger: this.logger }
    this.duties = new LeaderDuties({
      ...context,
      liveness: {
        isLive: (id, incarnation) => this.#live.has(keys.member(id, incarnation)),
        liveIncarnation: id => {
          const lives = [...this.#live.values()].filter(other => other.nodeId === id)
          return lives.length === 0 ? undefined : Math.max(...lives.map(({ incarnation }) => incarnation))
        },
        mayTakeFrom: () => this.mayTake,
        isAwaited: id => this.awaited.has(id),
        isStarting: id => this.starting.has(id),
        isOver: () => false,
        hasLeftPermanently: () => false,
        mayOwnUnknownSessions: () => false,
      },
      memberHorizonMs: limits.memberHorizonMs,
      endsAbandonedSessions: true,
      failoverGraceMs: 0,
      pausedWithin: () => 0,
      willPublisher: () => will => this.#publish(will),
      isFromBackup: () => false,
    })
    const candidate = {
      ...context,
      nodeId,
      incarnation: () => this.incarnation,
      leaseId: () => this.leaseId,
      isRefused: () => false,
    }
    this.leadership = new Leadership(candidate, {
      onChanged: term => this.terms.push(term?.leader ?? 'none'),
      onElected: term => this.duties.begin(term),
      onDeposed: () => this.duties.end(),
    })
  }

  /** Registers the node as a member. Pass `incarnation` to re-register an earlier incarnation. */
  async join(incarnation?: Incarnation): Promise<this> {
    const { keys, clock } = this.#cluster
    this.leaseId = (await this.#cluster.settled(this.store.grantLease(LEASE_TTL_MS))).leaseId
    const key = keys.incarnation(this.nodeId)
    const value = new Uint8Array(1)
    this.incarnation = incarnation ?? (await this.#cluster.write([{ type: 'put', key, value }]))
    const memberKey = keys.member(this.nodeId, this.incarnation)
    await this.#cluster.write([{ type: 'put', key: memberKey, value, leaseId: this.leaseId }])
    clock.repeat(3000, () => {
      if (!this.#isDead) this.store.keepAlive(this.leaseId).catch(() => undefined)
    })
    this.store.watch(keys.members, {
      onReset: entries => {
        this.#live.clear()
        for (const entry of entries) this.#see(entry.key)
        this.duties.onMembersChanged([...this.#live.values()])
      },
      onEvents: events => {
        for (const event of events) {
          if (event.type === 'put') this.#see(event.entry.key)
          else this.#live.delete(event.key)
        }
        this.duties.onMembersChanged([...this.#live.values()])
      },
    })
    this.leadership.start()
    await clock.advance(50)
    return this
  }

  /** Like `kill -9`. The store notices when the lease expires. */
  kill(): void {
    this.#isDead = true
    this.store.setContact('cut')
    this.leadership.close()
  }

  /** Kills the node and revokes its lease immediately. */
  async killAtOnce(): Promise<void> {
    this.kill()
    await this.#cluster.settled(this.#cluster.service.connect().revokeLease(this.leaseId))
  }

  #see(key: string): void {
    const id = this.#cluster.keys.parseMember(key)
    if (id !== undefined) this.#live.set(key, id)
  }

  #publish({ publication }: WillRecord): Promise<void> {
    if (this.#isDead) return new Promise(() => undefined)
    const { incarnation, number } = publication.id ?? { incarnation: 0, number: 0 }
    const firing = { by: this.nodeId, topic: publication.topic, id: `${incarnation}/${number}` }
    this.#cluster.firings.push({ ...firing, atMs: this.#cluster.clock.wallNow() })
    return this.isHolding ? new Promise(() => undefined) : Promise.resolve()
  }
}

/** Leader candidates that share one simulated store. */
export class SimLeaders {
  readonly clock = new VirtualClock()
  readonly service = new SimCoordinationService(this.clock)
  readonly keys = coordinationKeys('test')
  readonly firings: Firing[] = []
  #seed = 0
  #numbers = 0

  create(nodeId: NodeId): SimLeader {
    return new SimLeader(this, nodeId, ++this.#seed)
  }

  async start(...nodeIds: NodeId[]): Promise<SimLeader[]> {
    const leaders: SimLeader[] = []
    for (const nodeId of nodeIds) leaders.push(await this.create(nodeId).join())
    await this.clock.advance(100)
    return leaders
  }

  async settled<T>(promise: Promise<T>): Promise<T> {
    await this.clock.advance(10)
    return promise
  }

  /** Writes to the store directly and returns the revision. */
  async write(
    success: Parameters<ReturnType<SimCoordinationService['connect']>['transact']>[0]['success'],
  ): Promise<number> {
    const outcome = await this.settled(this.service.connect().transact({ compare: [], success, failure: [] }))
    if (outcome.outcome !== 'done') throw new Error('the simulated store did not answer')
    return outcome.result.revision
  }

  /** Writes a session record for `owner`, and a will if `delay` (seconds) is given. Returns the will's id. */
  async own(
    owner: Pick<SimLeader, 'nodeId' | 'incarnation'>,
    clientId: ClientId,
    { expiry = 0, delay, dueAtMs, payloadBytes = 4 }: OwnOptions = {},
  ): Promise<string> {
    const { keys } = this
    const number = ++this.#numbers
    const id = { incarnation: owner.incarnation, number }
    const record = {
      node: owner.nodeId,
      incarnation: owner.incarnation,
      epoch: 1,
      tokenRevision: 0,
      nonce: 'n',
      expiry,
      how: 'new' as const,
      sinceMs: 0,
    }
    const publication = {
      topic: `gone/${clientId}`,
      payload: new Uint8Array(payloadBytes),
      qos: 1 as const,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: clientId,
      id,
    }
    const put = { type: 'put' as const, key: keys.session(clientId), value: encodeOwnership(record) }
    if (delay === undefined) await this.write([put])
    else {
      const will = { publication, messageExpirySeconds: undefined, delaySeconds: delay }
      const key = keys.will(owner.nodeId, owner.incarnation, clientId)
      await this.write([put, { type: 'put', key, value: encodeWill(will, id, dueAtMs) }])
    }
    return `${id.incarnation}/${id.number}`
  }

  /** Writes the session record of a takeover from a dead owner. Like a real claim, it leaves that owner's will to the leader. */
  async take(claimant: SimLeader, from: SimLeader, clientId: ClientId): Promise<void> {
    const value = encodeOwnership({
      node: claimant.nodeId,
      incarnation: claimant.incarnation,
      epoch: 1,
      tokenRevision: 0,
      nonce: 'n',
      expiry: 3600,
      how: 'owner-lost',
      from: from.nodeId,
      sinceMs: this.clock.wallNow(),
    })
    await this.write([{ type: 'put', key: this.keys.session(clientId), value }])
  }

  keysWith(part: string): string[] {
    return this.service.state
      .range('/grapevine/test/')
      .map(({ key }) => key)
      .filter(key => key.includes(part))
  }
}

interface OwnOptions {
  readonly expiry?: number
  readonly delay?: number
  readonly dueAtMs?: number
  readonly payloadBytes?: number
}
