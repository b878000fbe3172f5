/**
 * The owner's side of a handoff through the store (see `session-handoff.ts`). If the session may be handed over now, the owner consents
 * when no persistent state is wanted or held, and otherwise offers the session to a third node linked to both sides. The answer overwrites
 * the request.
 *
 * The third node claims the session as usual, and the claimant then claims it from there. Invariant: an answer is
 * written only over its own request, and `consent` only after the session was released. A crash at any step leaves at
 * worst an unserved session; its ownership record still determines which node may serve it.
 */
import type { ClientId, Incarnation, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { CoordinationEntry, CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { SessionHolder } from '../../core/ports/session-ownership.ts'
import type { OwnedSessions } from '../claims/owned-sessions.ts'
import {
  decodeHandoffRequest,
  encodeHandoffAnswer,
  type HandoffAnswer,
  type HandoffRequest,
} from '../records/handoff-record.ts'
import { sessionBucket } from '../records/keys.ts'
import type { HandoffContext } from './session-handoff.ts'
import type { SessionTransfer } from './session-transfer.ts'
import { isAtRevision, isPresent, watchEntries } from '../store/store-calls.ts'

interface OwnerContext extends HandoffContext {
  readonly logger: Logger
  readonly transfer: SessionTransfer
  readonly owned: Pick<OwnedSessions, 'mayRelease'>
  readonly held: Pick<SessionHolder, 'expiryOf'>
}

/** Maximum number of relay nodes to which a session is offered before the handoff request is refused. */
const OFFERS_MAX = 2

export class HandoffOwner {
  readonly #context: OwnerContext
  /** Keys of the requests being answered. */
  readonly #inProgress = new Set<string>()
  #watch: CoordinationWatch | undefined

  constructor(context: OwnerContext) {
    this.#context = context
  }

  /** Starts answering handoff requests addressed to this incarnation. */
  start(incarnation: Incarnation): void {
    const { store, keys, nodeId } = this.#context
    this.#watch = watchEntries(store, keys.handoffsTo({ nodeId, incarnation }), entry => this.#onEntry(entry))
  }

  close(): void {
    this.#watch?.close()
  }

  #onEntry(entry: CoordinationEntry): void {
    const request = decodeHandoffRequest(entry.value)
    // A suspended node does not answer; the claimant's request times out.
    if (request === undefined || this.#context.leaseId() === undefined) return
    if (this.#inProgress.has(entry.key)) return
    this.#inProgress.add(entry.key)
    void this.#answer(entry, request).finally(() => this.#inProgress.delete(entry.key))
  }

  async #answer({ key, modRevision, leaseId }: CoordinationEntry, request: HandoffRequest): Promise<void> {
    // The watch can lag. A withdrawn Clean Start must not end a session that was resumed here since.
    if (request.cleanStart && !(await this.#isStillRequested(key))) return
    const claimant = this.#context.keys.claimantOf(key)
    const answer = claimant === undefined ? 'retry' : await this.#decide(request, claimant)
    // The answer stays on the claimant's lease. If the write fails, the claimant's request times out.
    await this.#context.store.transact({
      compare: [isAtRevision(key, modRevision)],
      success: [{ type: 'put', key, value: encodeHandoffAnswer(answer), leaseId }],
      failure: [],
    })
    this.#context.logger.debug('answered a session handoff request from a node without a link', {
      event: 'session.handoff-answered',
      clientId: request.clientId,
      claimant,
      answer,
    })
  }

  /** False if the claimant has withdrawn the request, the read fails, or this node was suspended during it. */
  async #isStillRequested(key: string): Promise<boolean> {
    const outcome = await this.#context.store.transact({
      compare: [isPresent(key)],
      success: [],
      failure: [],
    })
    return outcome.outcome === 'done' && outcome.result.succeeded && this.#context.leaseId() !== undefined
  }

  async #decide(request: HandoffRequest, claimant: NodeId): Promise<HandoffAnswer> {
    const { clock, transfer, owned, held } = this.#context
    const { clientId, token, reaches, ageMs = 0 } = request
    if (!owned.mayRelease(clientId, token)) return 'retry'
    const verdict = transfer.judgeUser(clientId, request.check)
    if (verdict === 'refuse') return 'bound'
    const cleanStart = request.cleanStart || verdict === 'replace'
    const challenge = transfer.challenge(claimant, { ...request, cleanStart })
    if (challenge !== undefined) return challenge
    // This node may already own a staged session. `expiryOf` does not see one, so the code below would consent without sending its state.
    if (!cleanStart && transfer.claimant.isStaged(clientId)) return 'retry'
    const expirySeconds = held.expiryOf(clientId) ?? 0
    if (cleanStart || expirySeconds === 0) return transfer.owner.consentClean(clientId, token, claimant)
    if (this.#inProgress.size > limits.handoffsInFlightMax) return 'refused'
    const connectAtMs = clock.now() - ageMs
    for (const nodeId of this.#relayNodes(clientId, reaches, claimant)) {
      if (await transfer.offer(clientId, nodeId, expirySeconds, connectAtMs)) return 'moved'
    }
    return 'refused'
  }

  /** Returns up to `OFFERS_MAX` ready nodes linked to both sides, rotated by client id to spread the load. */
  #relayNodes(clientId: ClientId, reaches: readonly NodeId[], claimant: NodeId): NodeId[] {
    const { transport } = this.#context
    const nodeIds = this.#context
      .others()
      .filter(
        ({ nodeId, state, isDedicated }) => state === 'ready' && isDedicated !== true && nodeId !== claimant,
      )
      .map(({ nodeId }) => nodeId)
      .filter(nodeId => reaches.includes(nodeId) && transport.isUp(nodeId))
    const first = nodeIds.length === 0 ? 0 : sessionBucket(clientId) % nodeIds.length
    return [...nodeIds.slice(first), ...nodeIds.slice(0, first)].slice(0, OFFERS_MAX)
  }
}
