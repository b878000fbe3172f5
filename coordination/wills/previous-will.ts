/**
 * Cancels or publishes the stored will of a session's previous owner, as part of a claim (PROTOCOL 11.3).
 *
 * The first claim after an incarnation has ended must decide, because later claims overwrite the evidence in the session record.
 */
import type { Incarnation } from '../../core/ids.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { ClaimRequest } from '../../core/ports/session-ownership.ts'
import { within } from '../../core/promises.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { deathWrite, logDeath } from '../records/death-record.ts'
import { decodeWill, markedAtMs } from '../records/will-record.ts'
import type { ClaimPolicy } from '../claims/claim-policy.ts'
import type { ClaimKind, PreviousWill, WillDecision } from '../claims/claim-swap.ts'
import type { RecordObservation } from '../claims/record-observation.ts'
import type { ClaimBatcher } from '../claims/claim-batcher.ts'
import { isAtRevision } from '../store/store-calls.ts'
import type { WillPublisherSource } from './due-will.ts'

interface WillsContext extends Pick<CoordinationContext, 'store' | 'clock' | 'keys' | 'logger'> {
  readonly batcher: ClaimBatcher
  readonly willPublisher: WillPublisherSource
  readonly isFromBackup: (entry: CoordinationEntry) => boolean
}

/**
 * A claim proceeds after this time without a confirmation. Its client's messages still follow the will, because they take the same path.
 */
const CONFIRMATION_MS = 3000
const DELETE_TIMEOUT_MS = 3000

export class PreviousWills {
  readonly #context: WillsContext
  readonly #policy: ClaimPolicy
  /** Writes of death records that are in flight, by key. */
  readonly #writing = new Map<string, Promise<boolean>>()

  constructor(context: WillsContext, policy: ClaimPolicy) {
    this.#context = context
    this.#policy = policy
  }

  /**
   * `holder` is the live incarnation of the owner's node that gives the session up; it is ignored for a dead owner.
   * `hasState`: this node has the session, stored or staged.
   */
  decide(
    request: ClaimRequest,
    kind: ClaimKind,
    holder: Incarnation,
    seen: RecordObservation,
    hasState: boolean,
  ): WillDecision {
    const { owner, will, deathRecord } = seen
    // A running owner publishes or cancels the will itself.
    if (owner === undefined || (kind !== 'dead' && holder === owner.incarnation)) return 'delete'
    if (request.cleanStart || owner.expiry === 0) return 'due' // the session ends [MQTT-3.1.2-8]
    // A later incarnation has the session's will in its journal, unless the session has ended.
    if (kind !== 'dead') return hasState ? 'delete' : 'due'
    const stored = will && decodeWill(will.value)
    // An offered session has no client that could cancel the will.
    if (stored?.will === undefined || request.offeredBy !== undefined) return 'due'
    const delayMs = Math.min(stored.will.delaySeconds, owner.expiry) * 1000
    const isPastDueTime = this.#context.clock.wallNow() >= (stored.dueAtMs ?? Infinity)
    return isPastDueTime || this.#policy.downForMs(owner, deathRecord) >= delayMs ? 'due' : 'delete' // [MQTT-3.1.3-9]
  }

  /** Returns the observed will for a claim that makes it due; undefined if there is none or it is unreadable. */
  dueWillOf({ owner, will, deathRecord }: RecordObservation): PreviousWill | undefined {
    if (owner === undefined || will === undefined || decodeWill(will.value) === undefined) return undefined
    const endedAtMs = this.#context.isFromBackup(will) ? owner.sinceMs : (deathRecord?.atMs ?? Infinity)
    const recordedAtMs = markedAtMs(will.value) ?? Math.max(endedAtMs, owner.sinceMs)
    const deadAtMs = Math.min(recordedAtMs, this.#context.clock.wallNow())
    return { entry: will, times: { claimedAtMs: owner.sinceMs, deadAtMs } }
  }

  /** Publishes the will that a claim marked at `revision`, and deletes it in the background. If either fails, the leader takes over. */
  async publish({ entry: { key, value }, times }: PreviousWill, revision: number): Promise<void> {
    const { clock, batcher, willPublisher } = this.#context
    const will = decodeWill(value)?.will
    const publish = willPublisher()
    if (will === undefined || publish === undefined) return
    const deletion = {
      compare: [isAtRevision(key, revision)],
      success: [{ type: 'delete', key }],
      failure: [],
    } as const
    const published = publish(will, times).then(() => {
      void batcher.submit(key, () => deletion, clock.now() + DELETE_TIMEOUT_MS)
    })
    await within(clock, CONFIRMATION_MS, published) // a suspended node confirms no publication
  }

  /**
   * Makes sure that the leader will look at the observed will. The leader learns of a death that it did not see, as after a restart of the
   * whole cluster, only from the session records, and the claim may overwrite the last of those. Returns undefined if nothing needs
   * writing; otherwise resolves to false if the store is unavailable.
   */
  recordDeath({ owner, will, deathRecord }: RecordObservation): Promise<boolean> | undefined {
    if (owner === undefined || will === undefined || deathRecord !== undefined) return undefined
    const { store, keys, clock, logger } = this.#context
    const ref = { nodeId: owner.node, incarnation: owner.incarnation }
    const { key, compare, success } = deathWrite(keys, ref, clock.wallNow())
    const written =
      this.#writing.get(key) ??
      store.transact({ compare, success, failure: [] }).then(outcome => {
        this.#writing.delete(key)
        if (outcome.outcome === 'done' && outcome.result.succeeded) logDeath(logger, ref)
        return outcome.outcome === 'done'
      })
    this.#writing.set(key, written)
    return written
  }
}
