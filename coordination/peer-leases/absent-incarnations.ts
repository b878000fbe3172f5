/**
 * Decides whether sessions and wills may be taken from an unregistered incarnation (PROTOCOL 3.6).
 *
 * It reads the incarnation's witnesses (the nodes whose peer leases it needs) and asks them to refuse it further peer leases.
 * One refusal suffices. The check is asynchronous, so callers of `mayTakeFrom` retry. Invariant: true is returned only if the
 * incarnation is proven dead, or was just seen unregistered and cannot be running on peer leases: it has no witnesses, a witness now
 * refuses it, or a witness is dead and the longest peer lease it can have granted has expired.
 */
import type { IncarnationRef } from '../records/keys.ts'
import { incarnationName, type PeerLeaseGrantor } from './peer-lease-grantor.ts'
import { decodeWitnesses } from './witness-list.ts'
import { entryOf, readOnly } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

interface AbsentIncarnationsContext extends Pick<CoordinationContext, 'store' | 'clock' | 'keys'> {
  readonly grantor: PeerLeaseGrantor
  readonly peerLeaseMs: number
  self(): IncarnationRef
  /** True if that incarnation can no longer be running. */
  isProvenDead(absent: IncarnationRef): boolean
  /** True if a later incarnation of that node is a member. */
  isSuperseded(absent: IncarnationRef): boolean
  /** Asks the node of `witness`, which is its current or an earlier incarnation, to refuse peer leases to `absent`. */
  send(witness: IncarnationRef, absent: IncarnationRef, revision: number): void
}

interface Observation {
  /** Monotonic ms until which this observation of an unregistered incarnation is valid. */
  untilMs: number
  /** Store revision of the observation. */
  readonly revision: number
  mayTake: boolean
  /** True if `mayTake` needed another node's response. Renewing such an observation interrupts it. */
  isFromPeer?: boolean
}

/** How long a read that found an incarnation unregistered is trusted: too short for a new store lease of that incarnation to expire. */
const OBSERVATION_TTL_MS = 500
/** Replaces it for a fenced incarnation with a successor, which cannot register again. A busy store may need over 500 ms per read. */
const SUPERSEDED_TTL_MS = 10_000
const OBSERVATIONS_MAX = 1024

export class AbsentIncarnations {
  readonly #context: AbsentIncarnationsContext
  readonly #observations = new Map<string, Observation>()
  readonly #checking = new Set<string>()
  readonly #startedMs: number

  constructor(context: AbsentIncarnationsContext) {
    this.#context = context
    this.#startedMs = context.clock.now()
  }

  mayTakeFrom(absent: IncarnationRef): boolean {
    const { clock, grantor } = this.#context
    if (this.#context.isProvenDead(absent)) return true
    if (grantor.isGranted(absent)) return false
    const key = incarnationName(absent)
    const observation = this.#observations.get(key)
    const leftMs = (observation?.untilMs ?? -Infinity) - clock.now()
    const mayTake = leftMs > 0 && observation?.mayTake === true
    // A positive result is renewed early, or all claims for the incarnation's sessions would stall whenever it expires.
    const isDue = leftMs <= (mayTake && !observation.isFromPeer ? OBSERVATION_TTL_MS / 2 : 0)
    if (isDue && !this.#checking.has(key)) void this.#check(absent)
    return mayTake
  }

  /** Call when the store was replaced, because any incarnation may register in the new one. */
  reset(): void {
    this.#observations.clear()
  }

  /** Called when a witness has refused peer leases to `absent`. Ignored unless `revision` is the current observation's. */
  onRefused(absent: IncarnationRef, revision: number): void {
    const observation = this.#observations.get(incarnationName(absent))
    if (observation?.revision === revision) observation.mayTake = observation.isFromPeer = true
  }

  /**
   * Refuses further peer leases to `absent` on behalf of `witness`. Returns true if `witness` is this incarnation and the grantor records
   * the refusal, or if `witness` is a dead incarnation of this node and any peer lease that it granted has expired.
   */
  refuse(witness: IncarnationRef, absent: IncarnationRef, revision: number): boolean {
    const { clock, grantor, peerLeaseMs } = this.#context
    const self = this.#context.self()
    if (witness.nodeId !== self.nodeId) return false
    if (witness.incarnation === self.incarnation) return grantor.refuse(absent, revision)
    const isOver = clock.now() - this.#startedMs >= peerLeaseMs
    return this.#context.isProvenDead(witness) && isOver
  }

  /** Reads the incarnation's registration and witnesses, and asks the witnesses to refuse it peer leases. Never rejects. */
  async #check(absent: IncarnationRef): Promise<void> {
    const { store, clock, keys } = this.#context
    const key = incarnationName(absent)
    this.#checking.add(key)
    const seenMs = clock.now()
    const isSuperseded = this.#context.isSuperseded(absent)
    const witnessesKey = keys.relies(absent.nodeId, absent.incarnation)
    const member = keys.member(absent.nodeId, absent.incarnation)
    const outcome = await store.transact(readOnly([member, witnessesKey]))
    this.#checking.delete(key)
    this.#observations.delete(key)
    if (outcome.outcome !== 'done') return
    const { revision, results } = outcome.result
    const [registered, witnessEntry] = results.map(entryOf)
    if (registered !== undefined) return
    // An unreadable list (another version's format) may name any witnesses, so nothing may be taken from the incarnation.
    const witnesses = witnessEntry === undefined ? [] : decodeWitnesses(witnessEntry.value)
    const mayTake =
      witnesses?.length === 0 || witnesses?.some(witness => this.refuse(witness, absent, revision)) === true
    const ttlMs = mayTake && isSuperseded ? SUPERSEDED_TTL_MS : OBSERVATION_TTL_MS
    this.#remember(key, { untilMs: seenMs + ttlMs, revision, mayTake })
    if (mayTake || witnesses === undefined) return
    for (const witness of witnesses) this.#context.send(witness, absent, revision)
  }

  #remember(key: string, observation: Observation): void {
    const nowMs = this.#context.clock.now()
    for (const [other, { untilMs }] of this.#observations)
      if (untilMs <= nowMs) this.#observations.delete(other)
    this.#observations.set(key, observation)
    const [oldest] = this.#observations.keys()
    if (this.#observations.size > OBSERVATIONS_MAX && oldest !== undefined) this.#observations.delete(oldest)
  }
}
