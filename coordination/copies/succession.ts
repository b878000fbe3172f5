/**
 * Goes on in the place of nodes that are gone, where this one keeps a copy that has all they acknowledged.
 *
 * It decides who may, and writes that it does; what goes on is its listener's business. Invariant: one transaction finds the record naming
 * this copy, the node without a life, and nobody else beginning one; it makes this disk the node's, and ends whatever its last life may still
 * want to do.
 */
import { errorMessage } from '../../src/core/errors.ts'
import type { Incarnation, NodeId } from '../../src/core/ids.ts'
import type { Clock, Timer } from '../../src/core/ports/clock.ts'
import type { CoordinationEntry, CoordinationStore } from '../../src/core/ports/coordination-store.ts'
import type { Logger } from '../../src/core/ports/logger.ts'
import type { HeldCopy, StandIns } from '../../src/core/ports/store-copying.ts'
import type { Random } from '../../src/core/ports/random.ts'
import { type CopiesRecord, decodeCopies, encodeCopies } from '../records/copies-record.ts'
import { decodeIncarnation, encodeIncarnation } from '../records/incarnation-record.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import type { ClusterEpoch } from '../store/cluster-epoch.ts'
import { isAbsent, isAtRevision, newNonce } from '../store/store-calls.ts'

export interface SuccessionContext {
  readonly store: CoordinationStore
  readonly clock: Clock
  readonly random: Random
  readonly logger: Logger
  readonly keys: CoordinationKeys
  /** This node. */
  readonly nodeId: NodeId
  readonly epoch: Pick<ClusterEpoch, 'current' | 'settle'>
  readonly isMember: (nodeId: NodeId) => boolean
  /** A node that was heard of since lives, or may. */
  readonly standInAfterMs: number
  /** So long one may take to start again that has signed off, or to go on that stands still. */
  readonly returnMs: number
  mayTakeFrom(nodeId: NodeId, incarnation: Incarnation): boolean
  isActive(): boolean
  isThere: StandIns['isThere']
}

/** How often it is looked who is gone. */
const LOOK_MS = 100
/** So long a node may be away whose sessions others have: to stand in for it keeps it from starting, until nodes are back that are gone. */
const MOVED_RETURN_MS = 600_000

export class Succession {
  readonly #context: SuccessionContext
  readonly #held: () => readonly HeldCopy[]
  readonly #onSucceeded: (copy: HeldCopy) => void
  readonly #looking = new Set<NodeId>()
  /** Of nodes that are no members: the revision at which their last life began, and when another one did. */
  readonly #lives = new Map<NodeId, { readonly revision: number; readonly begunMs: number }>()
  #looks: Timer | undefined

  /** `onSucceeded`: from now on, or still, this node stands in; the copy is held no more once it returns. */
  constructor(
    context: SuccessionContext,
    held: () => readonly HeldCopy[],
    onSucceeded: (copy: HeldCopy) => void,
  ) {
    this.#context = context
    this.#held = held
    this.#onSucceeded = onSucceeded
  }

  /** Once this node is a member. */
  start(): void {
    const { clock, isMember } = this.#context
    const startedMs = clock.now()
    this.#looks = clock.repeat(LOOK_MS, () => {
      for (const copy of this.#held()) {
        const { nodeId, heardMs = startedMs } = copy
        if (isMember(nodeId)) this.#lives.delete(nodeId)
        else if (!this.#looking.has(nodeId)) void this.#look(copy, clock.now() - heardMs)
      }
    })
  }

  stop(): void {
    this.#looks?.cancel()
  }

  async #look(copy: HeldCopy, silentMs: number): Promise<void> {
    this.#looking.add(copy.nodeId)
    try {
      if (await this.#succeed(copy, silentMs)) this.#onSucceeded(copy)
    } catch (error) {
      this.#context.logger.debug('nobody stands in yet', { for: copy.nodeId, reason: errorMessage(error) })
    }
    this.#looking.delete(copy.nodeId)
  }

  async #succeed(copy: HeldCopy, silentMs: number): Promise<boolean> {
    const { store, keys, epoch, standInAfterMs, returnMs } = this.#context
    const { nodeId } = copy
    const isAsked = silentMs >= standInAfterMs && silentMs < returnMs
    const isThere = isAsked ? this.#context.isThere(copy) : Promise.resolve(false)
    // A store that was restored may name copies that have been left out since.
    await epoch.settle()
    const [{ entry }, { entry: last }] = await Promise.all([
      store.get(keys.copiesOf(nodeId)),
      store.get(keys.incarnation(nodeId)),
    ])
    const record = entry && decodeCopies(entry)
    if (entry === undefined || record === undefined || !this.#context.isActive()) return false
    const life = last && decodeIncarnation(last, epoch.current)
    const isBeginning = last !== undefined && this.#isBeginning(nodeId, last.modRevision)
    if (record.disks.includes(copy.disk)) return life?.isRetired !== true
    const awayMs = last !== undefined && record.leftAt === last.modRevision ? Infinity : silentMs
    // The name alone tells: who keeps it may have another one by now.
    const isNamed = record.copies.some(({ name }) => name === copy.name)
    if (!isNamed || record.epoch !== epoch.current || awayMs < standInAfterMs || isBeginning) return false
    if (last === undefined || life === undefined || life.isRetired || !life.mindsCopies) return false
    if (life.hasMoved && silentMs < MOVED_RETURN_MS) return false
    // It takes a moment to find out, for which this need not wait.
    this.#context.mayTakeFrom(nodeId, life.incarnation)
    // Who signs off relies on nobody any more.
    const { entry: relied } = await store.get(keys.relies(nodeId, life.incarnation))
    if (awayMs < returnMs && (relied === undefined || (await isThere))) return false
    if (!this.#context.mayTakeFrom(nodeId, life.incarnation)) return false
    return this.#write(copy, { entry, record }, { entry: last, life })
  }

  /** A node that starts again is no member yet, and needs a moment to become one. */
  #isBeginning(nodeId: NodeId, revision: number): boolean {
    const { clock, standInAfterMs } = this.#context
    const seen = this.#lives.get(nodeId)
    const begunMs = seen === undefined ? -Infinity : seen.revision === revision ? seen.begunMs : clock.now()
    this.#lives.set(nodeId, { revision, begunMs })
    return clock.now() - begunMs < standInAfterMs
  }

  async #write(
    { nodeId, disk }: HeldCopy,
    { entry, record }: { readonly entry: CoordinationEntry; readonly record: CopiesRecord },
    last: {
      readonly entry: CoordinationEntry
      readonly life: Readonly<Record<'incarnation' | 'sameDirSince' | 'overUpTo', Incarnation>>
    },
  ): Promise<boolean> {
    const { store, random, keys, epoch, logger, nodeId: standIn } = this.#context
    const nonce = newNonce(random)
    const next = {
      nonce,
      epoch: epoch.current,
      generation: record.generation + 1,
      disks: [disk],
      standIn,
      copies: [],
    }
    // As if all its lives had been on this disk: none of them can act any more, and what they claimed is here.
    const { sameDirSince, incarnation, overUpTo } = last.life
    const life = encodeIncarnation({ nonce, epoch: epoch.current, dataDirId: disk, sameDirSince, overUpTo })
    const outcome = await store.transact({
      compare: [
        isAtRevision(entry.key, entry.modRevision),
        isAtRevision(last.entry.key, last.entry.modRevision),
        isAbsent(keys.member(nodeId, incarnation)),
      ],
      success: [
        { type: 'put', key: entry.key, value: encodeCopies(next) },
        { type: 'put', key: last.entry.key, value: life },
      ],
      failure: [],
    })
    // Of unknown outcome: the next look finds this disk in the record, or not.
    const isDone = outcome.outcome === 'done' && outcome.result.succeeded
    if (isDone)
      logger.warn('a node is gone; its sessions go on here, from their copy, until other members have them', {
        standsInFor: nodeId,
      })
    return isDone
  }
}
