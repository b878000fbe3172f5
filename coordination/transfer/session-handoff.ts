/**
 * Requests a session from a live owner that has no link to this node, when both still reach the coordination store
 * (PROTOCOL 5.6). This is the claimant's side; `handoff-owner.ts` is the owner's.
 *
 * Only request and answer go through the store, at `handoff/<owner>/<incarnation>/<claimant>/<incarnation>/<number>`.
 * State is relayed by a third node in two ordinary migrations. That is costly, so the store is used only after `LINK_WAIT_MS` without a
 * link. Invariant: `consent` is returned only if the owner wrote it for this request; every request settles exactly
 * once in bounded time, and its key is deleted or on this incarnation's lease.
 */
import type { FencingToken, Incarnation, NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationWatch } from '../../core/ports/coordination-store.ts'
import type { PeerTransport } from '../../core/ports/peer-transport.ts'
import type { UserCheck } from '../../core/user-binding.ts'
import { decodeHandoffAnswer, encodeHandoffRequest, type HandoffAnswer } from '../records/handoff-record.ts'
import type { IncarnationRef } from '../records/keys.ts'
import type { SessionTransfer } from './session-transfer.ts'
import { connectAgeMs, isAbandoned, type ConsentAnswer } from './session-transfer-claimant.ts'
import { withRetries, resultOf, watchEntries } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface HandoffContext extends Omit<CoordinationContext, 'logger'> {
  readonly transport: Pick<PeerTransport, 'isUp' | 'addPeerListener'>
  ownIncarnation(): Incarnation
  /** This node's lease id; undefined while it may not act. */
  leaseId(): string | undefined
  /** The other members. */
  others(): readonly { readonly nodeId: NodeId; readonly state: string; readonly isDedicated?: boolean }[]
}

type Ask = SessionTransfer['ask']

interface PendingRequest {
  readonly owner: IncarnationRef
  readonly prefix: string
  readonly timer: Timer
  readonly settle: (answer: ConsentAnswer | 'confirm') => void
}

/** How long a link must have been down before the store is used instead. */
const LINK_WAIT_MS = 2000
/** Delay before reporting a refusal, so that the caller does not retry immediately. */
const REFUSED_PAUSE_MS = 500
/** How long to retry deleting the key of a settled request. */
const WITHDRAW_MS = 60_000

export class SessionHandoff {
  /** Requests made through the store, and their outcomes. `unanswered`: timed out, not written, or either node left. */
  readonly stats: Record<'asked' | 'unanswered' | Exclude<HandoffAnswer, 'bound'>, number> = {
    asked: 0,
    consent: 0,
    moved: 0,
    retry: 0,
    confirm: 0,
    refused: 0,
    unanswered: 0,
  }
  readonly #context: HandoffContext
  readonly #transfer: Pick<SessionTransfer, 'ask'>
  readonly #requests = new Map<string, PendingRequest>()
  /** One watch per owner with pending requests, by key prefix. */
  readonly #watches = new Map<string, { readonly watch: CoordinationWatch; requests: number }>()
  /** Per node: monotonic ms at which the link's current outage was noticed. */
  readonly #unlinkedSinceMs = new Map<NodeId, number>()
  /** The owners that responded to the latest request that has ended. */
  readonly #responsive = new Set<NodeId>()
  #lastNumber = 0

  constructor(context: HandoffContext, transfer: Pick<SessionTransfer, 'ask'>) {
    this.#context = context
    this.#transfer = transfer
    context.transport.addPeerListener({
      onPeerUp: ({ nodeId }) => this.#forget(nodeId),
      onPeerDown: ({ nodeId }) => void this.#unlinkedSinceMs.set(nodeId, context.clock.now()),
    })
  }

  /** Like `SessionTransfer.ask`, but uses the store after `LINK_WAIT_MS` without a link. Never rejects. */
  async ask(...request: Parameters<Ask>): Promise<ConsentAnswer> {
    const [owner, claim] = request
    const linked = await this.#transfer.ask(...request)
    if (linked !== 'unreachable' || !this.#isUnlinkedForLong(owner.nodeId)) return linked
    let answer = await this.#askByStore(true, ...request)
    if (answer === 'confirm' && !isAbandoned(claim)) answer = await this.#askByStore(false, ...request)
    return answer === 'confirm' ? 'retry' : answer
  }

  /** Fails the pending requests to owners that are no longer members. */
  onMembersChanged(members: readonly IncarnationRef[]): void {
    const isMember = ({ nodeId, incarnation }: IncarnationRef): boolean =>
      members.some(member => member.nodeId === nodeId && member.incarnation === incarnation)
    for (const [key, { owner }] of [...this.#requests]) {
      if (!isMember(owner)) this.#settle(key, 'unanswered')
    }
    for (const nodeId of this.#unlinkedSinceMs.keys()) {
      if (!members.some(member => member.nodeId === nodeId)) this.#forget(nodeId)
    }
  }

  close(): void {
    for (const key of [...this.#requests.keys()]) this.#settle(key, 'unanswered')
  }

  #forget(nodeId: NodeId): void {
    this.#unlinkedSinceMs.delete(nodeId)
    this.#responsive.delete(nodeId)
  }

  #isUnlinkedForLong(nodeId: NodeId): boolean {
    const { transport, clock } = this.#context
    if (transport.isUp(nodeId)) return false
    const nowMs = clock.now()
    const sinceMs = this.#unlinkedSinceMs.getOrInsert(nodeId, nowMs)
    return nowMs - sinceMs >= LINK_WAIT_MS
  }

  #askByStore(
    canConfirm: boolean,
    owner: IncarnationRef,
    { clientId, cleanStart, attempt }: Parameters<Ask>[1],
    token: FencingToken,
    withinMs: number,
    check?: UserCheck,
  ): Promise<ConsentAnswer | 'confirm'> {
    const { keys, nodeId, clock, transport } = this.#context
    const leaseId = this.#context.leaseId()
    if (leaseId === undefined || this.#requests.size >= limits.handoffsInFlightMax) {
      return Promise.resolve('unreachable')
    }
    const self = { nodeId, incarnation: this.#context.ownIncarnation() }
    const prefix = keys.handoffsBetween(owner, self)
    // An owner without a link has usually crashed. Requests for all its clients would overload the store, and cost healthy nodes their
    // leases.
    if (this.#watches.has(prefix) && !this.#responsive.has(owner.nodeId))
      return Promise.resolve('unreachable')
    this.stats.asked++
    const key = prefix + String(++this.#lastNumber)
    const reaches = this.#context
      .others()
      .map(other => other.nodeId)
      .filter(other => transport.isUp(other))
    const ageMs = connectAgeMs(attempt, clock)
    const value = encodeHandoffRequest({ clientId, token, cleanStart, reaches, ageMs, canConfirm, check })
    return new Promise(settle => {
      const timer = clock.schedule(withinMs, () => this.#settle(key, 'unanswered'))
      this.#requests.set(key, { owner, prefix, timer, settle })
      this.#listen(prefix)
      void this.#put(key, value, leaseId)
    })
  }

  async #put(key: string, value: Uint8Array, leaseId: string): Promise<void> {
    const { store } = this.#context
    const success = [{ type: 'put', key, value, leaseId } as const]
    const { outcome } = await store.transact({ compare: [], success, failure: [] })
    if (outcome === 'unavailable') this.#settle(key, 'unanswered')
  }

  #listen(prefix: string): void {
    const watched = this.#watches.get(prefix)
    if (watched !== undefined) {
      watched.requests++
      return
    }
    const watch = watchEntries(this.#context.store, prefix, ({ key, value }) => {
      const answer = decodeHandoffAnswer(value)
      if (answer !== undefined) this.#settle(key, answer)
    })
    this.#watches.set(prefix, { watch, requests: 1 })
  }

  #settle(key: string, answer: HandoffAnswer | 'unanswered'): void {
    const request = this.#requests.get(key)
    if (request === undefined) return
    this.#requests.delete(key)
    request.timer.cancel()
    if (answer !== 'bound') this.stats[answer]++ // `ClaimStats` counts that refusal
    if (answer === 'unanswered') this.#responsive.delete(request.owner.nodeId)
    else this.#responsive.add(request.owner.nodeId)
    const watched = this.#watches.get(request.prefix)
    if (watched !== undefined && --watched.requests === 0) {
      this.#watches.delete(request.prefix)
      watched.watch.close()
    }
    void this.#withdraw(key)
    if (answer === 'consent' || answer === 'confirm' || answer === 'bound') request.settle(answer)
    else if (answer === 'moved' || answer === 'retry') request.settle('retry')
    else if (answer === 'unanswered') request.settle('unreachable')
    else this.#context.clock.schedule(REFUSED_PAUSE_MS, () => request.settle('unreachable'))
  }

  /** Deletes a request's key. If that fails, the key is deleted with this incarnation's lease. */
  async #withdraw(key: string): Promise<void> {
    const { store } = this.#context
    const deletion = { compare: [], success: [{ type: 'delete', key } as const], failure: [] }
    try {
      await withRetries(this.#context, WITHDRAW_MS, async () => resultOf(await store.transact(deletion)))
    } catch {
      // The store has been unavailable or closed for `WITHDRAW_MS`.
    }
  }
}
