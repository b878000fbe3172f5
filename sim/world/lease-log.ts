/**
 * Records when each incarnation held a lease or peer leases, for the fences-itself checker. The times come from the store and from the
 * witnesses, never from the incarnation itself, whose own calculation is what the checker tests.
 */
import { incarnationName } from '../../coordination/peer-leases/peer-lease-grantor.ts'
import { decodeWitnesses } from '../../coordination/peer-leases/witness-list.ts'
import { parseRecord } from '../../coordination/records/json-record.ts'
import type { CoordinationKeys, IncarnationRef } from '../../coordination/records/keys.ts'
import type { NodeId } from '../../core/ids.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'

interface Span {
  readonly fromMs: number
  readonly toMs: number
}

export interface IncarnationLeases {
  /** `<node>/<incarnation>`; empty until the incarnation has registered. */
  name: string
  /** The machine that runs it, as clients address it. */
  readonly machine: NodeId
  readonly isPromoted: boolean
  readonly startedMs: number
  /** One TTL from each renewal of the lease of its member key. A revocation, which the node cannot foresee, does not shorten a span. */
  readonly leases: Span[]
  /** Each witness list that it stored, in order. */
  readonly witnessLists: { readonly atMs: number; readonly witnesses: readonly string[] }[]
  /** The peer leases that it granted to others. */
  readonly granted: (Span & { readonly holder: string })[]
  /** For a promoted replica, which has no clients: the times at which it decided that it may publish, deliver or end sessions. */
  readonly actedMs: number[]
}

export class LeaseLog {
  readonly record: IncarnationLeases
  readonly #clock: Clock
  readonly #keys: CoordinationKeys
  /** All leases of the process, by id. Only those that hold its member key count. */
  readonly #leases = new Map<string, { readonly ttlMs: number; untilMs: number; hasMemberKey: boolean }>()

  constructor(clock: Clock, keys: CoordinationKeys, machine: NodeId, isPromoted: boolean) {
    this.#clock = clock
    this.#keys = keys
    const startedMs = clock.now()
    this.record = {
      name: '',
      machine,
      isPromoted,
      startedMs,
      leases: [],
      witnessLists: [],
      granted: [],
      actedMs: [],
    }
  }

  granted(leaseId: string, ttlMs: number): void {
    this.#leases.set(leaseId, { ttlMs, untilMs: this.#clock.now() + ttlMs, hasMemberKey: false })
  }

  renewed(leaseId: string): void {
    const lease = this.#leases.get(leaseId)
    if (lease === undefined) return
    const fromMs = this.#clock.now()
    lease.untilMs = fromMs + lease.ttlMs
    if (lease.hasMemberKey) this.record.leases.push({ fromMs, toMs: lease.untilMs })
  }

  /** Called with the operations of a transaction that succeeded. */
  applied(operations: readonly CoordinationOperation[]): void {
    const atMs = this.#clock.now()
    for (const operation of operations) {
      if (operation.type !== 'put') continue
      if (this.#keys.parseWitnessList(operation.key) !== undefined) {
        const witnesses = decodeWitnesses(operation.value)?.map(incarnationName) ?? []
        this.record.witnessLists.push({ atMs, witnesses })
      }
      const member = this.#keys.parseMember(operation.key)
      const lease = this.#leases.get(operation.leaseId ?? '')
      if (member === undefined || lease === undefined || lease.hasMemberKey) continue
      lease.hasMemberKey = true
      this.record.name = incarnationName(member)
      this.record.leases.push({ fromMs: atMs, toMs: lease.untilMs })
    }
  }

  /** Called with each frame that the incarnation sends on the `session` channel. */
  sent(to: IncarnationRef, frame: Uint8Array): void {
    const { type, forMs } = (frame[0] === OPENING_BRACE && parseRecord(frame)) || {}
    if (type !== 'promise-answer' || typeof forMs !== 'number' || forMs === 0) return
    const fromMs = this.#clock.now()
    this.record.granted.push({ holder: incarnationName(to), fromMs, toMs: fromMs + forMs })
  }

  acted(): void {
    const atMs = this.#clock.now()
    if (this.record.actedMs.at(-1) !== atMs) this.record.actedMs.push(atMs)
  }
}

/** The first byte of a control frame. */
const OPENING_BRACE = 0x7b
