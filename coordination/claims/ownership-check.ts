/**
 * Checks which sessions this node still owns after a start, a lost lease or a replacement of the coordination store.
 *
 * It reclaims records that a replaced store has lost, and ends frozen sessions that were taken. The caller ends the others.
 * Invariant: a session never counts as lost merely because a replacement store has no record of it.
 */
import { GrapevineError } from '../../core/errors.ts'
import type { ClientId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { DepartingSessions, SessionHolder } from '../../core/ports/session-ownership.ts'
import { pause } from '../../core/backoff.ts'
import { isAtRevision } from '../store/store-calls.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import type { Presence } from '../members/presence.ts'
import type { PeerLeases } from '../peer-leases/peer-leases.ts'
import type { Registration } from '../members/registration.ts'
import type { OwnedSessions } from './owned-sessions.ts'
import type { SessionClaims } from './session-claims.ts'
import { readBack, type OwnedSession } from './session-readback.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import type { StoredOwnership } from '../records/session-record.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { TakenWill } from '../wills/stored-wills.ts'

interface CheckComponents extends CoordinationContext {
  readonly leaseTtlMs: number
  readonly epoch: ClusterEpoch
  readonly registration: Registration
  readonly presence: Presence
  readonly peerLeases: PeerLeases
  readonly claims: SessionClaims
  readonly owned: OwnedSessions
  readonly held: Pick<SessionHolder, 'leaving' | 'renew' | 'willTaken'>
  readonly departures: Pick<DepartingSessions, 'forget'>
}

/** Pause after each transaction that deletes `lost/` keys. */
const DELETE_PAUSE_MS = 100

export class OwnershipCheck {
  readonly #components: CheckComponents
  #takenWills: readonly TakenWill[] = []
  /** The `lost/` keys that `findLost` has read. */
  #lostKeys: readonly CoordinationEntry[] = []
  /** Sessions that other nodes claimed first in a replaced store. Kept until the node resumes: a repeated check would not find them. */
  readonly #notReclaimed = new Set<ClientId>()
  /** Likewise, the keys that name the wills which the leader took in a replaced store. */
  readonly #lostWills = new Map<ClientId, CoordinationEntry>()

  constructor(components: CheckComponents) {
    this.#components = components
  }

  /**
   * Returns the sessions stored by earlier incarnations that were superseded; see `ClusterOwnership.verifyStored`.
   * Rejects with COORDINATION_UNAVAILABLE, also if the store is replaced meanwhile.
   */
  async findSuperseded(sessions: Iterable<OwnedSession>): Promise<ClientId[]> {
    const { epoch, claims, registration } = this.#components
    const { current } = epoch
    claims.start(registration.incarnation, current)
    if (epoch.claimed === current) await this.#endTakenDepartures()
    const superseded = await (epoch.claimed === current
      ? this.#readBack(sessions)
      : this.#reclaimAfterAbsence())
    // Results from a store that was replaced during the check are invalid.
    if (epoch.current !== current)
      throw new GrapevineError('COORDINATION_UNAVAILABLE', 'the coordination store was replaced')
    this.#noteClaimed(current)
    return superseded
  }

  /** Ends the frozen sessions that were taken from earlier incarnations. Their records may no longer show that they did not migrate. */
  async #endTakenDepartures(): Promise<void> {
    const { store, keys, epoch, held, departures, nodeId } = this.#components
    const frozen = held.leaving().filter(({ departure }) => departure.isHandedOver !== true)
    if (frozen.length === 0) return
    const { current } = epoch
    const { entries } = await store.range(keys.lostOfNode(nodeId))
    if (epoch.current !== current) return
    for (const clientId of findTakenSessions(entries, keys, frozen, current).taken)
      departures.forget(clientId, true)
  }

  /** See `ClusterOwnership.verifyDeferred`. Reclaiming sessions in a replaced store is left to `findLost`. */
  async findSupersededWhileActive(sessions: Iterable<OwnedSession>): Promise<ClientId[] | undefined> {
    const { epoch, presence } = this.#components
    const { current } = epoch
    const { generation } = presence
    if (!presence.isActive() || epoch.claimed !== current) return undefined
    try {
      const superseded = await this.#readBack(sessions)
      // A store that was restored from a backup may still have this node's member key, but lack newer records.
      if (superseded.length > 0 && !(await epoch.isCurrent())) return undefined
      return epoch.current === current && presence.generation === generation ? superseded : undefined
    } catch (error) {
      if (!(error instanceof GrapevineError) && presence.isActive()) throw error
      return undefined
    }
  }

  /** Returns the sessions taken or ended while this node was unregistered, or claimed by others first in a replaced store. */
  async findLost(): Promise<readonly ClientId[]> {
    const { store, keys, epoch, claims, owned, peerLeases, presence, registration } = this.#components
    const { held, departures, logger, nodeId } = this.#components
    const { current } = epoch
    const { incarnation } = registration
    claims.start(incarnation, current)
    if (epoch.claimed === current) {
      this.#takenWills = await claims.wills.findTaken()
      const sessions = owned.list()
      this.#lostKeys = (await store.range(keys.lostOf(nodeId, incarnation))).entries
      for (const clientId of findTakenSessions(this.#lostKeys, keys, held.leaving(), current).taken)
        departures.forget(clientId, true)
      const noted = findTakenSessions(this.#lostKeys, keys, sessions, current)
      const taken = [...noted.taken, ...(await this.#readBack(noted.uncertain))]
      // `findTakenSessions` covers only the sessions that this incarnation claimed, so compare the others on disk with their records.
      const superseded = new Set(await this.#readBack(claims.unclaimed()))
      // List again: a session that began migrating or being claimed here during the read must not be reported as lost.
      const left = claims.unclaimed().map(({ clientId }) => clientId)
      return [
        ...new Set([...this.#notReclaimed, ...taken, ...left.filter(clientId => superseded.has(clientId))]),
      ]
    }
    this.#lostKeys = []
    peerLeases.reset()
    const wills = keys.lostWillsOf(nodeId, incarnation)
    for (const entry of (await store.range(wills)).entries)
      this.#lostWills.set(entry.key.slice(wills.length), entry)
    const lost = await (presence.mayHaveLost ? this.#reclaimAfterAbsence() : this.#reclaimStored())
    for (const clientId of lost) this.#notReclaimed.add(clientId)
    this.#noteClaimed(current)
    logger.info('re-registered and reclaimed sessions in the replaced coordination store', {
      event: 'session.reclaimed',
      epoch: current,
      sessions: owned.list().length - lost.length,
      lost: lost.length,
    })
    return [...this.#notReclaimed]
  }

  /** Called when the node resumes: surrenders the `lost` sessions, and reports the wills that other nodes made due meanwhile. */
  resumed(lost: readonly ClientId[]): void {
    const { claims, held } = this.#components
    claims.surrender(lost)
    for (const { clientId, isConfirmed } of this.#takenWills) held.willTaken(clientId, isConfirmed)
    for (const clientId of this.#lostWills.keys()) held.willTaken(clientId, false)
    this.#takenWills = []
    this.#notReclaimed.clear()
    void this.#deleteLostKeys([...this.#lostKeys, ...this.#lostWills.values()])
    this.#lostWills.clear()
    this.#lostKeys = []
  }

  /**
   * Stops if a key has changed or the store fails. The next resumption, or the end of this incarnation, deletes the rest. Never rejects.
   */
  async #deleteLostKeys(entries: CoordinationEntry[]): Promise<void> {
    const { store, clock, presence } = this.#components
    const { generation } = presence
    while (entries.length > 0) {
      await pause(clock, DELETE_PAUSE_MS)
      if (presence.registration !== generation) return
      const page = entries.splice(-limits.coordinationTransactionOpsMax)
      const outcome = await store.transact({
        compare: page.map(({ key, modRevision }) => isAtRevision(key, modRevision)),
        success: page.map(({ key }) => ({ type: 'delete', key })),
        failure: [],
      })
      if (outcome.outcome !== 'done' || !outcome.result.succeeded) return
    }
  }

  /** Returns the superseded sessions. If an earlier incarnation on this disk resumed one under a newer token, adopts that token instead. */
  async #readBack(sessions: Iterable<OwnedSession>): Promise<ClientId[]> {
    const { registration, epoch } = this.#components
    const isRenewal = ({ node, incarnation, how }: StoredOwnership): boolean =>
      how === 'reconnect' && registration.isProvenDead({ nodeId: node, incarnation })
    const context = { ...this.#components, memberKey: registration.key, epoch: epoch.current }
    const { superseded, successors, renewed, hasRegressed } = await readBack(context, sessions, isRenewal)
    if (hasRegressed) {
      if (epoch.current === context.epoch) epoch.onRegressed()
      throw new GrapevineError('COORDINATION_UNAVAILABLE', 'the coordination store was replaced')
    }
    for (const { clientId, token } of renewed) this.#components.held.renew(clientId, token)
    for (const [clientId, record] of successors)
      if (this.#hasSettledWill(record)) this.#components.held.willTaken(clientId, true)
    return superseded
  }

  /**
   * True if a session's newer record implies a failover that a replaced store has lost, and that has published or cancelled the will on
   * this disk (PROTOCOL 11.4). That holds if the session changed owners in this node's last epoch, unless it was taken from this node
   * directly.
   */
  #hasSettledWill({ how, from, token }: StoredOwnership): boolean {
    const { epoch, nodeId } = this.#components
    return how === 'reclaimed' && token.epoch <= epoch.claimed && from !== nodeId
  }

  /**
   * Reclaims the stored sessions and returns those whose record has a newer token. If such a record is an earlier incarnation's own
   * claim, restored from a backup, `#readBack` adopts its token and the reclaim is repeated.
   */
  async #reclaimStored(): Promise<ClientId[]> {
    const { claims } = this.#components
    const lost = new Set(await claims.reclaimAll())
    const stored = claims.unclaimed().filter(({ clientId }) => lost.has(clientId))
    const hasRenewed = (await this.#readBack(stored)).length < stored.length
    return hasRenewed ? claims.reclaimAll() : [...lost]
  }

  /**
   * Like `#reclaimStored`, for a node that was down or suspended. A session that was taken from it meanwhile shows in the replaced store
   * only once its new owner has reclaimed it, so this node gives the others one lease TTL and checks again.
   */
  async #reclaimAfterAbsence(): Promise<ClientId[]> {
    const { clock, epoch, leaseTtlMs } = this.#components
    const lost = await this.#reclaimStored()
    await pause(clock, Math.max(0, epoch.replacedMs + leaseTtlMs - clock.now()))
    return [...new Set([...lost, ...(await this.#reclaimStored())])]
  }

  /** Announces that this node has reclaimed its sessions, so other nodes stop waiting for it. */
  #noteClaimed(current: number): void {
    const { epoch, presence } = this.#components
    epoch.noteClaimed(current)
    presence.describe({ claimedEpoch: current })
  }
}

/**
 * Returns the sessions in `owned` that other nodes took, or the leader ended, while this node was unregistered. Both write a
 * `lost/` key; a session is lost if that key is newer than its token. A token from a replaced store cannot be compared with it, so that
 * session is `uncertain`.
 */
function findTakenSessions(
  entries: readonly CoordinationEntry[],
  keys: CoordinationKeys,
  owned: readonly OwnedSession[],
  epoch: number,
): { taken: ClientId[]; uncertain: OwnedSession[] } {
  const oldestFirst = entries.toSorted((a, b) => a.modRevision - b.modRevision)
  const takenAt = new Map(oldestFirst.map(({ key, modRevision }) => [keys.clientOfLost(key), modRevision]))
  const noted = owned.filter(({ clientId }) => takenAt.has(clientId))
  const isTaken = ({ clientId, token }: OwnedSession): boolean =>
    token.epoch === epoch && (takenAt.get(clientId) ?? 0) > token.revision
  return {
    taken: noted.filter(isTaken).map(({ clientId }) => clientId),
    uncertain: noted.filter(({ token }) => token.epoch !== epoch),
  }
}
