import assert from 'node:assert/strict'
import type { OwnerLostPolicy } from '../../../coordination/claims/claim-policy.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { OwnedSessions } from '../../../coordination/claims/owned-sessions.ts'
import { SessionClaims } from '../../../coordination/claims/session-claims.ts'
import { decodeOwnership, type StoredOwnership } from '../../../coordination/records/session-record.ts'
import type { ConsentAnswer } from '../../../coordination/transfer/session-transfer-claimant.ts'
import { decodeWill } from '../../../coordination/records/will-record.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { SimCoordinationService } from '../../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { ClientId, FencingToken, NodeId } from '../../../core/ids.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { ClaimAnswer, LeavingSession } from '../../../core/ports/session-ownership.ts'
import { until } from '../../contract/harness.ts'
import { plainHolder } from './plain-holder.ts'
import { RecordingLogger } from './recording-logger.ts'

export const keys = coordinationKeys('test')

interface ClaimantOptions {
  readonly onOwnerLost?: OwnerLostPolicy
  readonly storedWillBytesMax?: number
  /** Defaults to a connection to the rig's store. */
  readonly store?: CoordinationStore
}

/** `SessionClaims` of one node, with membership, peer leases and store size controlled by the test. */
export class Claimant {
  readonly claims: SessionClaims
  readonly owned: OwnedSessions
  readonly store: CoordinationStore
  readonly logger = new RecordingLogger()
  readonly surrendered: ClientId[] = []
  mayTake = true
  mayTakeNow: (() => boolean) | undefined
  isNearlyFull = false
  isLinked = true
  /** Client ids for which the node has neither a session nor a staged one. */
  readonly stateless = new Set<ClientId>()
  isFailoverPending = false
  /** Sessions on its disk that this incarnation has not claimed. */
  readonly unclaimed: { readonly clientId: ClientId; readonly token: FencingToken }[] = []
  /** Sessions migrating to another node. */
  readonly leaving: LeavingSession[] = []
  /** Current wills of its clients. */
  readonly wills = new Map<ClientId, { readonly will: WillRecord; readonly dueAtMs: number | undefined }>()
  answer: ConsentAnswer | Promise<ConsentAnswer> = 'unreachable'
  /** Number of takeover requests that this node has sent to session owners. */
  asks = 0

  constructor(
    rig: Rig,
    nodeId: NodeId,
    { onOwnerLost = 'wait', storedWillBytesMax, store = rig.service.connect() }: ClaimantOptions = {},
  ) {
    this.store = store
    this.owned = new OwnedSessions({ logger: this.logger, clock: rig.clock }, storedWillBytesMax)
    const held = {
      unclaimed: () => this.unclaimed,
      leaving: () => this.leaving,
      expiryOf: (clientId: ClientId) => (this.stateless.has(clientId) ? undefined : 3600),
      willOf: (clientId: ClientId) => this.wills.get(clientId),
    }
    this.claims = new SessionClaims({
      store: this.store,
      clock: rig.clock,
      random: new SeededRandom(nodeId.charCodeAt(0)),
      logger: this.logger,
      keys,
      nodeId,
      owned: this.owned,
      held: plainHolder(clientId => void this.surrendered.push(clientId), { held }).held,
      presence: { isActive: () => true, generation: 0 },
      membership: {
        isLive: (node, incarnation) => rig.live.get(node) === incarnation,
        withPending: () =>
          Array.from(
            rig.live,
            ([node, incarnation]) => ({ nodeId: node, incarnation, state: rig.state }) as Member,
          ),
      },
      onOwnerLost,
      ownerLostGraceMs: 10_000,
      pausedWithin: () => 0,
      isSettling: () => false,
      isAwaitingOwners: () => false,
      failureStatusOf: () => (this.isFailoverPending ? 'failing-over' : undefined),
      willPublisher: () => undefined,
      isFromBackup: () => false,
      mayTakeFrom: () => this.mayTakeNow?.() ?? this.mayTake,
      isNearlyFull: () => this.isNearlyFull,
      isStaged: clientId => !this.stateless.has(clientId),
      isLeaving: () => false,
      isLinked: () => this.isLinked,
      ask: () => {
        this.asks++
        return Promise.resolve(this.answer)
      },
    })
  }
}

/** A simulated store, a virtual clock and the set of live nodes. */
export class Rig {
  readonly clock = new VirtualClock()
  readonly service = new SimCoordinationService(this.clock)
  readonly live = new Map<NodeId, number>()
  /** The state of every live node. */
  state: Member['state'] = 'ready'

  advance(ms: number): Promise<void> {
    return this.clock.advance(ms)
  }

  async settled<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): void => void (isSettled = true)
    promise.then(settle, settle)
    await until(this, 'a promise settles', () => isSettled, 30_000)
    return promise
  }

  async put(key: string, text = ''): Promise<void> {
    const value = new TextEncoder().encode(text)
    const store = this.service.connect()
    await this.settled(store.transact({ compare: [], success: [{ type: 'put', key, value }], failure: [] }))
  }

  async delete(key: string): Promise<void> {
    const store = this.service.connect()
    await this.settled(store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] }))
  }

  /** Registers the node as a member under that incarnation. */
  async enter({ claims }: Claimant, nodeId: NodeId, incarnation: number, epoch = 1): Promise<void> {
    await this.put(keys.member(nodeId, incarnation))
    this.live.set(nodeId, incarnation)
    claims.start(incarnation, epoch)
  }

  async die(nodeId: NodeId): Promise<void> {
    await this.delete(keys.member(nodeId, this.live.get(nodeId) ?? 0))
    this.live.delete(nodeId)
  }

  recordOf(clientId: ClientId): StoredOwnership | undefined {
    const entry = this.service.state.get(keys.session(clientId))
    return entry && decodeOwnership(entry)
  }

  claim(
    { claims }: Claimant,
    clientId: ClientId,
    expiryIntervalSeconds = 3600,
    cleanStart = false,
    will?: WillRecord,
  ): Promise<ClaimAnswer> {
    return this.settled(claims.claim({ clientId, cleanStart, expiryIntervalSeconds, will }))
  }

  /** Returns the message number in the id of the stored will, or `left out` if only its header is stored. */
  willOf(nodeId: NodeId, incarnation: number, clientId: ClientId): number | 'left out' | undefined {
    const entry = this.service.state.get(keys.will(nodeId, incarnation, clientId))
    const kept = entry && decodeWill(entry.value)
    return kept && (kept.will === undefined ? 'left out' : kept.id.number)
  }

  async token(claimant: Claimant, clientId: ClientId): Promise<FencingToken> {
    const answer = await this.claim(claimant, clientId)
    return answer.status === 'claimed' ? answer.token : assert.fail(answer.reason)
  }
}

/** Returns a will whose size, if stored in full, is 42 bytes plus `payloadBytes`. */
export function willRecord(number: number, payloadBytes = 100): WillRecord {
  const publication = {
    topic: 't',
    payload: new Uint8Array(payloadBytes),
    qos: 0 as const,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: 'x',
    id: { incarnation: 100, number },
  }
  return { publication, messageExpirySeconds: undefined, delaySeconds: 0 }
}
