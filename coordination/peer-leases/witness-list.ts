/**
 * Maintains this incarnation's witness list (`relies/<node>/<incarnation>`): in JSON, the incarnations whose peer leases it needs.
 *
 * The list makes peer leases effective against nodes this one has never seen: nothing is taken from an incarnation that may be
 * running on peer leases until one of its witnesses refuses it further ones. Invariant: `onChanged` reports either
 * no witness, which disables peer leases, or every witness that others can read, including those of unconfirmed writes.
 * It reports no witness while others may read an empty list.
 *
 * The key is deleted on leave, by the next incarnation on the same disk, or by the leader or `grapevine nodes fence` once another
 * incarnation of the node has registered. The leader also deletes a drained incarnation's key. A crashed node that never returns leaves
 * its key behind, which takes a few dozen bytes per witness.
 */
import { isNodeId } from '../../core/ids.ts'
import { Backoff } from '../../core/backoff.ts'
import { tryParseJson } from '../../core/json-value.ts'
import { deathWrite, logDeath } from '../records/death-record.ts'
import type { IncarnationRef } from '../records/keys.ts'
import { incarnationName } from './peer-lease-grantor.ts'
import { entryOf, isAtRevision, isPresent } from '../store/store-calls.ts'
import { encodeRecord } from '../records/json-record.ts'
import type { CoordinationContext } from '../coordination-context.ts'

const CLEAR_BATCH_MAX = 100

export class WitnessList {
  readonly #context: CoordinationContext
  readonly #onChanged: (witnesses: readonly IncarnationRef[]) => void
  #self: IncarnationRef | undefined
  #written: readonly IncarnationRef[] = []
  #wanted: readonly IncarnationRef[] = []
  /** The key's last known revision. Writes compare it, so that one that timed out cannot be applied after a later one. */
  #revision = 0
  #isWriting = false
  #isStopped = false

  constructor(context: CoordinationContext, onChanged: (witnesses: readonly IncarnationRef[]) => void) {
    this.#context = context
    this.#onChanged = onChanged
  }

  /**
   * Sets this incarnation, and tries in the background to delete the witness lists of this node's incarnations that are proven dead.
   * `onUnproven` receives the other earlier incarnations that have a witness list.
   */
  start(
    self: IncarnationRef,
    isProvenDead: (earlier: IncarnationRef) => boolean,
    onUnproven: (earlier: readonly IncarnationRef[]) => void,
  ): void {
    this.#self = self
    void this.#readEarlier(self).then(earlier => {
      if (this.#isStopped) return
      onUnproven(earlier.filter(ref => !isProvenDead(ref)))
      void this.#clear(earlier.filter(isProvenDead))
    })
    this.want(this.#wanted)
  }

  /** Sets the desired witnesses: the other members, registered or on peer leases. The witness list key is written in the background. */
  want(witnesses: readonly IncarnationRef[]): void {
    this.#wanted = witnesses.map(({ nodeId, incarnation }) => ({ nodeId, incarnation }))
    if (this.#self !== undefined && !this.#isWriting) void this.#write(this.#self)
  }

  /** Called when the store was replaced, so the key may be missing or stale. Reports no witnesses until the key is rewritten. */
  reset(): void {
    this.#written = []
    this.#onChanged([])
    this.want(this.#wanted)
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Deletes the key once this incarnation has left, so that no witness need be asked about it. Never rejects. */
  async withdraw(): Promise<void> {
    const { store, keys } = this.#context
    if (this.#self === undefined) return
    const key = keys.relies(this.#self.nodeId, this.#self.incarnation)
    await store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] })
  }

  /** Returns this node's earlier incarnations that have a witness list. Retries until `stop`, and never rejects. */
  async #readEarlier({ nodeId, incarnation }: IncarnationRef): Promise<IncarnationRef[]> {
    const { store, keys, clock, random } = this.#context
    const backoff = new Backoff(clock, random, 100, 3000)
    while (!this.#isStopped) {
      const found = await store.range(keys.witnessListsOf(nodeId)).catch(() => undefined)
      const refs = found?.entries.flatMap(({ key }) => keys.parseWitnessList(key) ?? [])
      if (refs !== undefined) return refs.filter(ref => ref.incarnation < incarnation)
      await backoff.pause()
    }
    return []
  }

  /** Deletes the witness lists of up to `CLEAR_BATCH_MAX` ended incarnations. Never rejects and never retries. */
  async #clear(ended: readonly IncarnationRef[]): Promise<void> {
    const { store, keys, clock, logger } = this.#context
    for (const ref of ended.slice(0, CLEAR_BATCH_MAX)) {
      // Unless another node saw the crash, the list is its only trace, and the leader needs a death record to publish the wills.
      const { compare, success } = deathWrite(keys, ref, clock.wallNow())
      const deletion = { type: 'delete', key: keys.relies(ref.nodeId, ref.incarnation) } as const
      const outcome = await store.transact({ compare, success: [...success, deletion], failure: [deletion] })
      if (outcome.outcome === 'done' && outcome.result.succeeded) logDeath(logger, ref)
    }
  }

  /** Writes the wanted witnesses to the store, with retries. Never rejects. */
  async #write(self: IncarnationRef): Promise<void> {
    const { store, clock, random, keys } = this.#context
    this.#isWriting = true
    const backoff = new Backoff(clock, random, 100, 3000)
    // The witnesses of all unconfirmed writes. Other nodes may read them, because a write whose response was lost may have been applied.
    let unconfirmed: readonly IncarnationRef[] | undefined
    while (!this.#isStopped && (unconfirmed !== undefined || !areSame(this.#written, this.#wanted))) {
      const wanted = this.#wanted
      // A node that reads an empty list asks no witness, so peer leases protect nothing until a later write is confirmed.
      if (wanted.length === 0) this.#written = []
      const written = this.#written
      unconfirmed = union(unconfirmed ?? [], wanted)
      // An extra witness is safe: it can only make this node suspend earlier.
      this.#onChanged(written.length > 0 ? union(written, unconfirmed) : [])
      const key = keys.relies(self.nodeId, self.incarnation)
      const outcome = await store.transact({
        compare: [isPresent(keys.member(self.nodeId, self.incarnation)), isAtRevision(key, this.#revision)],
        success: [{ type: 'put', key, value: encodeWitnesses(wanted) }],
        failure: [{ type: 'get', key }],
      })
      const result = outcome.outcome === 'done' ? outcome.result : undefined
      if (result !== undefined)
        this.#revision = result.succeeded ? result.revision : (entryOf(result.results[0])?.modRevision ?? 0)
      if (result?.succeeded === true && this.#written === written) {
        this.#written = wanted
        unconfirmed = undefined
        this.#onChanged(wanted)
      } else {
        await backoff.pause()
      }
    }
    this.#isWriting = false
  }
}

export function encodeWitnesses(witnesses: readonly IncarnationRef[]): Uint8Array {
  return encodeRecord(witnesses.map(incarnationName))
}

export function decodeWitnesses(value: Uint8Array): readonly IncarnationRef[] | undefined {
  const parsed = tryParseJson(new TextDecoder().decode(value))
  if (!Array.isArray(parsed)) return undefined
  const witnesses = parsed.map(item => {
    const [nodeId = '', incarnation = ''] = typeof item === 'string' ? item.split('/') : []
    return { nodeId, incarnation: Number(incarnation) }
  })
  const areValid = witnesses.every(
    witness => isNodeId(witness.nodeId) && Number.isSafeInteger(witness.incarnation),
  )
  return areValid ? witnesses : undefined
}

function union(
  some: readonly IncarnationRef[],
  others: readonly IncarnationRef[],
): readonly IncarnationRef[] {
  return [...new Map([...some, ...others].map(witness => [incarnationName(witness), witness])).values()]
}

function areSame(some: readonly IncarnationRef[], others: readonly IncarnationRef[]): boolean {
  const keys = new Set(some.map(incarnationName))
  return some.length === others.length && others.every(witness => keys.has(incarnationName(witness)))
}
