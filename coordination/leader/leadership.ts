/**
 * Leader election (PROTOCOL 13): the node that creates the `leader` key on its member lease leads. A term is the
 * revision that created the key, so terms increase unless the store is restored or emptied. Every leader write compares the term.
 *
 * A node campaigns whenever there is no leader, unless it has no lease, is suspended or has resigned. Invariant: it considers
 * itself leader only after the watch has reported the key on its own lease, never a key left by an earlier incarnation.
 */
import type { Incarnation, NodeId } from '../../core/ids.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationEntry, CoordinationWatch } from '../../core/ports/coordination-store.ts'
import { isAbsent, isAtRevision, isPresent, keyOf } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface LeadershipContext extends Omit<CoordinationContext, 'logger'> {
  readonly incarnation: () => Incarnation
  /** The lease to campaign on; undefined while the node has none or is suspended. */
  leaseId(): string | undefined
  /** True for a member of an unsupported release. It can win an election, but would publish no wills, so it is deposed. */
  isRefused(nodeId: NodeId): boolean
}

/** A leadership term as observed by this node. */
export interface Term {
  readonly leader: NodeId
  /** Increases with every change of leader, unless the coordination store was restored or emptied. */
  readonly term: number
  /** Wall clock ms at which this node learned of the term. */
  readonly sinceMs: number
}

export type PastTerm = Term & { readonly untilMs: number }

export interface LeadershipListener {
  /** Called with the new term, or with undefined when there is no leader. */
  onChanged(term: Term | undefined): void
  /** Called when this node becomes leader. It leads until `onDeposed`. */
  onElected(term: number): void
  onDeposed(): void
}

/**
 * A promoted replica counts as draining. A leader with a stalled disk could not confirm the wills of failed nodes, and a pending member
 * could not publish them.
 */
type ResignCause = 'drain' | 'stalled-disk' | 'pending'

/** Maximum retry delay for campaigning, and for deleting the leader key after stepping down. */
const RETRY_MS = 2000
const PAST_TERMS_MAX = 16

export class Leadership {
  readonly stats = {
    /** Terms seen by this node, including its own. */
    terms: 0,
    termsWon: 0,
    /** Campaigns whose transaction did not complete. Losing to another node does not count. */
    campaignsFailed: 0,
  }
  /** The last few earlier terms seen by this node, oldest first. */
  previous: readonly PastTerm[] = []
  readonly #context: LeadershipContext
  readonly #listener: LeadershipListener
  #watch: CoordinationWatch | undefined
  #retry: Timer | undefined
  #current: Term | undefined
  /** When this node learned of the current term, by `Clock.now`. */
  #currentSinceMs = 0
  /** The lease of the latest campaign. */
  #leaseId: string | undefined
  /** The term this node stepped down from, whose key may still be in the store. */
  #resignedTerm: number | undefined
  #isLeading = false
  readonly #resignedFor = new Set<ResignCause>()
  #isClosed = false

  constructor(context: LeadershipContext, listener: LeadershipListener) {
    this.#context = context
    this.#listener = listener
  }

  get leader(): NodeId | undefined {
    return this.#current?.leader
  }

  get current(): Term | undefined {
    return this.#current
  }

  /** Ms since this node learned of the current term; 0 without a leader. */
  get termAgeMs(): number {
    return this.#current === undefined ? 0 : this.#context.clock.now() - this.#currentSinceMs
  }

  /** True if the store last reported this process as the leader, and it has not stepped down. */
  get isLeading(): boolean {
    return this.#isLeading
  }

  start(): void {
    const { store, keys } = this.#context
    this.#watch = store.watch(keys.leader, {
      onReset: entries => this.#observe(entries.find(({ key }) => key === keys.leader)),
      onEvents: events => {
        for (const event of events)
          if (keyOf(event) === keys.leader) this.#observe(event.type === 'put' ? event.entry : undefined)
      },
    })
  }

  /** Steps down if leading, and stops campaigning until `resumeCampaign` is called with the same cause. */
  resign(cause: ResignCause = 'drain'): void {
    this.#resignedFor.add(cause)
    this.#retry?.cancel()
    if (this.#isLeading || this.#current?.term === this.#resignedTerm) this.#stepDown()
  }

  /** Campaigns again after `resign`. */
  resumeCampaign(cause: ResignCause = 'drain'): void {
    if (!this.#resignedFor.delete(cause)) return
    if (this.#isVacant && this.#watch !== undefined) this.#campaign()
  }

  close(): void {
    this.#isClosed = true
    this.#watch?.close()
    this.#retry?.cancel()
    if (this.#isLeading) this.#depose()
  }

  get #isVacant(): boolean {
    return this.#current === undefined || this.#context.isRefused(this.#current.leader)
  }

  get #hasResigned(): boolean {
    return this.#resignedFor.size > 0
  }

  #observe(entry: CoordinationEntry | undefined): void {
    if (this.#isClosed) return
    this.#retry?.cancel()
    if (entry?.modRevision !== this.#current?.term) this.#change(entry)
    if (entry === undefined || this.#isVacant) this.#campaign()
    // Step down if a campaign won after the node resigned, or if a resigned term's key still exists.
    else if ((this.#isLeading && this.#hasResigned) || entry.modRevision === this.#resignedTerm)
      this.#stepDown()
  }

  #change(entry: CoordinationEntry | undefined): void {
    const nowMs = this.#context.clock.wallNow()
    this.#currentSinceMs = this.#context.clock.now()
    if (this.#isLeading) this.#depose()
    if (this.#current !== undefined) {
      this.previous = [...this.previous, { ...this.#current, untilMs: nowMs }].slice(-PAST_TERMS_MAX)
    }
    this.#current = entry && {
      leader: new TextDecoder().decode(entry.value),
      term: entry.modRevision,
      sinceMs: nowMs,
    }
    if (entry !== undefined) this.stats.terms++
    this.#listener.onChanged(this.#current)
    if (entry === undefined || !this.#isOwn(entry)) return
    this.#isLeading = true
    this.stats.termsWon++
    this.#listener.onElected(entry.modRevision)
  }

  #isOwn({ value, leaseId }: CoordinationEntry): boolean {
    return this.#leaseId === leaseId && new TextDecoder().decode(value) === this.#context.nodeId
  }

  #depose(): void {
    this.#isLeading = false
    this.#listener.onDeposed()
  }

  /** Steps down immediately, and retries deleting the leader key until the watch reports the term's end. */
  #stepDown(): void {
    const term = this.#current?.term
    if (term === undefined || this.#isClosed) return
    this.#resignedTerm = term
    if (this.#isLeading) this.#depose()
    this.#deleteTerm(term).catch(() => undefined)
    this.#scheduleRetry(() => this.#stepDown())
  }

  /** Deletes the leader key if it still belongs to `term`. */
  async #deleteTerm(term: number): Promise<void> {
    const { store, keys } = this.#context
    await store.transact({
      compare: [isAtRevision(keys.leader, term)],
      success: [{ type: 'delete', key: keys.leader }],
      failure: [],
    })
  }

  #campaign(): void {
    if (this.#isClosed || this.#hasResigned) return
    this.#scheduleRetry(() => this.#campaign())
    const leaseId = this.#context.leaseId()
    if (leaseId === undefined) return
    this.#leaseId = leaseId
    this.#run(leaseId).catch(() => undefined)
  }

  #scheduleRetry(task: () => void): void {
    const { clock, random } = this.#context
    this.#retry?.cancel()
    this.#retry = clock.schedule(RETRY_MS * (0.5 + random.fraction() / 2), task)
  }

  /** Sends one campaign; the watch reports the winner. */
  async #run(leaseId: string): Promise<void> {
    const { store, keys, nodeId, incarnation } = this.#context
    const refusedTerm = this.#isVacant ? this.#current?.term : undefined
    const isVacant =
      refusedTerm === undefined ? isAbsent(keys.leader) : isAtRevision(keys.leader, refusedTerm)
    const value = new TextEncoder().encode(nodeId)
    const outcome = await store.transact({
      compare: [isVacant, isPresent(keys.member(nodeId, incarnation()))],
      success: [{ type: 'put', key: keys.leader, value, leaseId }],
      failure: [],
    })
    if (outcome.outcome !== 'done') this.stats.campaignsFailed++
  }
}
