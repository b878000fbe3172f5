/**
 * Tracks incarnations that are not members but may still be serving clients on peer leases (PROTOCOL 3.6). They are cut off
 * from the store, so they and any newly joined nodes do not know of each other. Their routes are unknown, so while one exists
 * no route change counts as applied everywhere.
 *
 * An incarnation's witnesses are the nodes whose peer leases it needs. This class reads the witness lists when a member
 * disappears, and polls while such incarnations exist, asking a witness to refuse each of them further peer leases.
 * Invariant: another node's incarnation is listed from when it stops being a member (or from startup) until it is a member again,
 * is known not to be running on peer leases, or all its witnesses have been non-members for longer than the longest peer lease.
 */
import type { NodeId } from '../../core/ids.ts'
import { limits } from '../../core/limits.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationEntry, CoordinationStore } from '../../core/ports/coordination-store.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { incarnationName } from '../peer-leases/peer-lease-grantor.ts'
import { decodeWitnesses } from '../peer-leases/witness-list.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { entryOf } from '../store/store-calls.ts'
import type { Membership } from './membership.ts'

interface UnseenIncarnationsContext extends Pick<CoordinationContext, 'clock' | 'keys' | 'nodeId'> {
  readonly store: Pick<CoordinationStore, 'range' | 'transact'>
  /** Maximum peer lease duration. */
  readonly peerLeaseMs: number
  readonly membership: Pick<Membership, 'list' | 'gaps' | 'refused'>
  /** True if sessions and wills may be taken from this unregistered incarnation. Poll again after false. */
  mayTakeFrom(nodeId: NodeId, incarnation: number): boolean
}

/** Placeholder entry of `list` until the first read, before which any incarnation may be unseen. */
const UNKNOWN_INCARNATIONS = '?'
const POLL_FIRST_MS = 50
/**
 * Longest poll interval. It must be below `OBSERVATION_TTL_MS` (`absent-incarnations.ts`): `mayTakeFrom` starts a check in one poll and
 * returns the result in a later one, unless the result has expired by then.
 */
const POLL_MAX_MS = 250

export class UnseenIncarnations {
  readonly #context: UnseenIncarnationsContext
  readonly #onChanged: () => void
  #incarnations: ReadonlySet<string> = new Set()
  #members = new Set<string>()
  /** Incarnations that no longer count as unseen, until they become members again. */
  #over = new Set<string>()
  /** Per incarnation: monotonic ms since when none of the nodes whose peer leases it needs has been a member. */
  #aloneSinceMs = new Map<string, number>()
  /** `Membership.gaps` at the start of the last read that was applied. */
  #coveredGaps: number | undefined
  #timer: Timer | undefined
  #pauseMs = POLL_FIRST_MS
  #isPolling = false
  #isAgainDue = false
  #isStopped = false

  constructor(context: UnseenIncarnationsContext, onChanged: () => void) {
    this.#context = context
    this.#onChanged = onChanged
  }

  /** Opaque names of the unseen incarnations. */
  get list(): readonly string[] {
    return [...this.#incarnations]
  }

  get nodeIds(): readonly NodeId[] {
    return this.list
      .filter(name => name !== UNKNOWN_INCARNATIONS)
      .map(name => name.slice(0, name.lastIndexOf('/')))
  }

  start(): void {
    this.#set(new Set([UNKNOWN_INCARNATIONS]))
    this.#pollSoon()
  }

  onMembersChanged(): void {
    const before = this.#members
    const others = this.#context.membership.list().filter(({ nodeId }) => nodeId !== this.#context.nodeId)
    this.#members = new Set(others.map(incarnationName))
    for (const key of this.#members) this.#over.delete(key)
    const gone = [...before].filter(key => !this.#members.has(key))
    const unseen = [...this.#incarnations].filter(key => !this.#members.has(key))
    this.#set(new Set([...unseen, ...gone]))
    if (gone.length > 0) this.#pollSoon()
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #pollSoon(): void {
    this.#pauseMs = POLL_FIRST_MS
    this.#isAgainDue = this.#isPolling
    if (!this.#isPolling) void this.#poll()
  }

  /** Reads the witness lists and updates `list`. Never rejects. */
  async #poll(): Promise<void> {
    const { membership, clock, keys } = this.#context
    if (this.#isStopped) return
    this.#timer?.cancel()
    this.#isPolling = true
    const { gaps } = membership
    const found = await this.#read(gaps !== this.#coveredGaps)
    this.#isPolling = false
    if (found !== undefined && !this.#isAgainDue) {
      this.#coveredGaps = gaps
      const relied = new Map(
        found.flatMap(({ key, value }) => {
          const ref = keys.parseWitnessList(key)
          return ref === undefined ? [] : [[incarnationName(ref), { ref, value }] as const]
        }),
      )
      this.#over = new Set([...this.#over].filter(key => relied.has(key)))
      this.#aloneSinceMs = new Map([...this.#aloneSinceMs].filter(([key]) => relied.has(key)))
      const held = [...relied.values()].filter(({ ref, value }) => this.#mayBeHeld(ref, value))
      this.#set(new Set(held.map(({ ref }) => incarnationName(ref))))
    }
    const isAgainDue = this.#isAgainDue
    this.#isAgainDue = false
    if (this.#isStopped || (this.#incarnations.size === 0 && !isAgainDue)) return
    this.#timer = clock.schedule(this.#pauseMs, () => void this.#poll())
    this.#pauseMs = Math.min(POLL_MAX_MS, this.#pauseMs * 2)
  }

  /**
   * Returns the witness lists of at least all non-members, or undefined if the store is unavailable. All lists together grow with the
   * square of the members, and every member polls at once, so they are read only if this node may not know every non-member.
   */
  async #read(hasGap: boolean): Promise<readonly CoordinationEntry[] | undefined> {
    const { store, keys } = this.#context
    const names = [...this.#incarnations, ...this.#over]
    if (hasGap || names.includes(UNKNOWN_INCARNATIONS) || names.length > limits.coordinationTransactionOpsMax)
      return (await store.range(keys.witnessLists).catch(() => undefined))?.entries
    const success = names.map(name => ({ type: 'get' as const, key: keys.witnessLists + name }))
    const read = await store.transact({ compare: [], success, failure: [] })
    return read.outcome === 'done' ? read.result.results.flatMap(result => entryOf(result) ?? []) : undefined
  }

  /**
   * True if `ref` is unseen: of another node, not a member, and possibly on peer leases. It stops counting as unseen once all its
   * witnesses have been non-members for longer than `peerLeaseMs`.
   */
  #mayBeHeld(ref: IncarnationRef, witnessList: Uint8Array): boolean {
    const { clock, nodeId, peerLeaseMs } = this.#context
    const key = incarnationName(ref)
    if (ref.nodeId === nodeId || this.#members.has(key) || this.#over.has(key)) return false
    // A refused member serves no clients, so it has no routes to wait for.
    if (this.#context.membership.refused().some(member => incarnationName(member) === key)) return false
    const witnesses = decodeWitnesses(witnessList)
    const isWitness = (witness: IncarnationRef): boolean =>
      witness.nodeId === nodeId || this.#members.has(incarnationName(witness))
    const nowMs = clock.now()
    if (witnesses === undefined || witnesses.some(isWitness)) this.#aloneSinceMs.delete(key)
    else if (!this.#aloneSinceMs.has(key)) this.#aloneSinceMs.set(key, nowMs)
    const aloneMs = nowMs - (this.#aloneSinceMs.get(key) ?? nowMs)
    const isOver = this.#context.mayTakeFrom(ref.nodeId, ref.incarnation)
    if (isOver || aloneMs > peerLeaseMs) this.#over.add(key)
    return !this.#over.has(key)
  }

  #set(incarnations: ReadonlySet<string>): void {
    const isSame =
      incarnations.size === this.#incarnations.size &&
      [...incarnations].every(key => this.#incarnations.has(key))
    this.#incarnations = incarnations
    if (!isSame) this.#onChanged()
  }
}
