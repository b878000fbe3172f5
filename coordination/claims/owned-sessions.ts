/**
 * The client ids this node owns or is currently claiming.
 *
 * Invariant: a client id is owned here only while its record names this incarnation under the same token and no other
 * node has consent to take it, except during a suspension or after the store was replaced. If the record names this node but the client id
 * is not owned here (e.g. after a restart, a write of unknown outcome or an unused consent), a claim rewrites the record, which makes any
 * swap still in flight fail.
 */
import { compareTokens, type ClientId, type FencingToken, type NodeId } from '../../core/ids.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { newClaimStats, type ClaimStats } from './claim-stats.ts'
import type { OwnedSession } from './session-readback.ts'
import { WillBudget } from '../wills/will-budget.ts'

/** This node's cached view of the record of a session it owns. */
export interface OwnedRecord {
  readonly token: FencingToken
  /**
   * The record's mod revision. It equals the token's until the record is rewritten, and may be stale after a rewrite of
   * unknown outcome.
   */
  modRevision: number
  /** The expiry interval stored in the record. */
  expirySeconds: number
  /** True if the coordination store may hold a will for the session under this node's incarnation. */
  hasWill: boolean
  /** Bytes that the stored or in-flight will counts against the will budget. */
  willBytes: number
  /** The session's binding; see core/user-binding.ts. */
  user?: string | undefined
  /** The dead node that the session was taken from without a failover, if any. Its disk may have an unpublished will. */
  takenFrom?: NodeId
}

export class OwnedSessions {
  readonly stats: ClaimStats = newClaimStats()
  readonly willBudget: WillBudget
  readonly claiming = new Set<ClientId>()
  readonly #records = new Map<ClientId, OwnedRecord>()

  /** `storedWillBytesMax` is the byte budget for this node's wills in the coordination store; see `WillBudget`. */
  constructor(context: Pick<CoordinationContext, 'logger' | 'clock'>, storedWillBytesMax?: number) {
    this.willBudget = new WillBudget(storedWillBytesMax, context, this.stats)
  }

  get records(): ReadonlyMap<ClientId, OwnedRecord> {
    return this.#records
  }

  list(): OwnedSession[] {
    return Array.from(this.#records, ([clientId, { token }]) => ({ clientId, token }))
  }

  get(clientId: ClientId): OwnedRecord | undefined {
    return this.#records.get(clientId)
  }

  /** Returns the session's cached record if this node owns it under `token`. */
  under(clientId: ClientId, token: FencingToken): OwnedRecord | undefined {
    const record = this.#records.get(clientId)
    return record !== undefined && compareTokens(record.token, token) === 0 ? record : undefined
  }

  add(clientId: ClientId, record: OwnedRecord): void {
    this.#records.set(clientId, record)
  }

  /**
   * Gives a session up, and returns its entry, if any. The session is owned here again only after a new claim, which makes the swap of a
   * node that is taking it over fail.
   */
  release(clientId: ClientId): OwnedRecord | undefined {
    const record = this.#records.get(clientId)
    this.#records.delete(clientId)
    this.willBudget.refund(clientId, record?.willBytes ?? 0)
    return record
  }

  /** True if another node may take the session. False while it is being claimed or is owned under another token. */
  mayRelease(clientId: ClientId, token: FencingToken): boolean {
    if (this.claiming.has(clientId)) return false
    const record = this.#records.get(clientId)
    return record === undefined || compareTokens(record.token, token) === 0
  }
}
