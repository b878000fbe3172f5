/**
 * Applies the member horizon (PROTOCOL 7.5) to nodes that are down: it ends their last incarnation, retires those that own no
 * session, and later replaces a retired node's keys with the record of a former member.
 *
 * Invariant: every write finds the node unregistered, and its incarnation key and replica record unchanged since the decision.
 */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type {
  CoordinationCompare,
  CoordinationEntry,
  CoordinationOperation,
} from '../../core/ports/coordination-store.ts'
import { archiveWrites } from '../members/former-members.ts'
import {
  decodeIncarnation,
  encodeIncarnation,
  type StoredIncarnation,
} from '../records/incarnation-record.ts'
import { decodeReplicaRecord, type ReplicaRecord } from '../records/replica-record.ts'
import { isAbsent, isAtRevision, newNonce } from '../store/store-calls.ts'
import type { DutyContext } from './leader-deaths.ts'
import type { Census } from './leader-sweep.ts'
import type { LeaderTerm } from './leader-term.ts'

/** A node's incarnation key. */
export interface KnownNode extends StoredIncarnation {
  readonly nodeId: NodeId
  readonly entry: CoordinationEntry
}

/**
 * The share of the horizon for which a process must run before it forgets a node: one day by default. A death can look old only because
 * the whole cluster was off, or because the wall clock is wrong.
 */
const UPTIME_SHARE_MIN = 1 / 7

export class LeaderDepartures {
  readonly #context: DutyContext
  readonly #mayForgetAtMs: number
  /** The store's revision at the last two calls of `list`. */
  #listedAt = { latest: 0, previous: 0 }

  constructor(context: DutyContext) {
    this.#context = context
    this.#mayForgetAtMs = context.clock.now() + context.memberHorizonMs * UPTIME_SHARE_MIN
  }

  /** Reads all incarnation keys. */
  async list(term: LeaderTerm): Promise<KnownNode[]> {
    const { store, keys } = this.#context
    const { entries, revision } = await term.read(store.range(keys.incarnations))
    this.#listedAt = { latest: revision, previous: this.#listedAt.latest }
    return entries.flatMap(entry => {
      const nodeId = keys.parseIncarnation(entry.key)
      const record = decodeIncarnation(entry, 1)
      return nodeId === undefined || record === undefined ? [] : [{ ...record, nodeId, entry }]
    })
  }

  /**
   * Ends the last incarnation of a node that has been down for the horizon, and retires the node if it owns no session. Returns true after
   * a write.
   */
  async end(term: LeaderTerm, node: KnownNode, census: Census): Promise<boolean> {
    const { keys, clock, random, logger, liveness, deaths, timeline, memberHorizonMs } = this.#context
    const { nodeId, incarnation, dataDirId, lockId, sameDirSince, protocolLevel, rejoinSequence } = node
    const isOver = node.overUpTo >= incarnation
    if (liveness.liveIncarnation(nodeId) !== undefined || (isOver && node.isRetired)) return false
    const death = deaths.deathRecordOf(nodeId, incarnation)
    if (death === undefined && !isOver) {
      await this.#reportUnobserved(term, node)
      return false
    }
    const sinceMs = death?.sinceMs ?? timeline.pastAt(node.endedAtMs ?? clock.wallNow())
    if (sinceMs + memberHorizonMs > census.startedAtMs) return false

    const { replicas: record, compare } = await this.#read(term, node)
    const awaitsFailover = record?.promotedReplica !== undefined || (record?.replicas.length ?? 0) > 0
    if (awaitsFailover && !node.isRetired) return false
    const mayOwnSessions = census.sessionsOfNode.has(nodeId) || liveness.mayOwnUnknownSessions(nodeId)
    const isRetired = node.isRetired || (!mayOwnSessions && clock.now() >= this.#mayForgetAtMs)
    if (!isRetired && isOver) return false
    if (!(await deaths.isFenced(term, node))) return false
    const last = isRetired ? incarnation + 1 : incarnation
    const value = encodeIncarnation({
      nonce: newNonce(random),
      dataDirId,
      lockId,
      sameDirSince,
      protocolLevel,
      rejoinSequence,
      incarnation: last,
      overUpTo: last,
      endedAtMs: clock.wallNow(),
      isRetired,
      isForgotten: isRetired,
    })
    if (death !== undefined) compare.push(isAtRevision(death.key, death.modRevision))
    const put: CoordinationOperation = { type: 'put', key: keys.incarnation(nodeId), value }
    if ((await term.write(compare, [put])) === undefined) return false
    if (isRetired && !node.isRetired)
      logger.info(
        'forgot a node that owns no session and has been down for coordination.memberHorizonMs: messages are no longer spooled for it',
        { event: 'member.expired', nodeId },
      )
    return true
  }

  /** Returns the nodes whose keys are due to be replaced: those retired for the horizon, and the oldest beyond `limits.retiredNodesMax`. */
  dueForArchive(nodes: readonly KnownNode[], census: Census): KnownNode[] {
    const { timeline, memberHorizonMs } = this.#context
    // `<node>.w1` and `<node>.2` are shown to operators as `<node>` only while that id has its keys.
    const inUse = nodes.filter(({ isRetired }) => !isRetired)
    const ended = nodes
      .filter(({ isRetired, overUpTo, incarnation }) => isRetired && overUpTo >= incarnation)
      .filter(({ nodeId }) => !census.sessionsOfNode.has(nodeId))
      .filter(({ nodeId }) => !inUse.some(other => other.nodeId.startsWith(`${nodeId}.`)))
      .sort((a, b) => b.entry.modRevision - a.entry.modRevision)
    // A record that release 0.6.0 wrote has no time.
    const isOld = ({ endedAtMs = 0 }: KnownNode): boolean =>
      timeline.pastAt(endedAtMs) + memberHorizonMs <= timeline.now()
    return ended.filter((node, index) => index >= limits.retiredNodesMax || isOld(node))
  }

  /** Replaces a retired node's keys with the record of a former member. Returns true if it has. */
  async archive(term: LeaderTerm, node: KnownNode): Promise<boolean> {
    const { keys } = this.#context
    const { replicas: record, compare } = await this.#read(term, node)
    return (await term.write(compare, archiveWrites(keys, node.nodeId, node, record))) !== undefined
  }

  /**
   * No leader sees a pending member leave, or a node that stops together with the whole cluster. A recent incarnation may still register.
   */
  async #reportUnobserved(term: LeaderTerm, { nodeId, incarnation, entry }: KnownNode): Promise<void> {
    const { store, keys, deaths } = this.#context
    if (entry.modRevision > this.#listedAt.previous) return
    const member = await term.read(store.get(keys.member(nodeId, incarnation)))
    if (member.entry === undefined) deaths.miss({ nodeId, incarnation })
  }

  /** Reads the node's replica record, and returns it with the comparisons of the invariant. */
  async #read(
    term: LeaderTerm,
    { nodeId, incarnation, entry: last }: KnownNode,
  ): Promise<{ replicas: ReplicaRecord | undefined; compare: CoordinationCompare[] }> {
    const { store, keys } = this.#context
    const key = keys.replicaRecord(nodeId)
    const { entry } = await term.read(store.get(key))
    const compare = [
      isAbsent(keys.member(nodeId, incarnation)),
      isAtRevision(last.key, last.modRevision),
      isAtRevision(key, entry?.modRevision ?? 0),
    ]
    return { replicas: entry && decodeReplicaRecord(entry), compare }
  }
}
