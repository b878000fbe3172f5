/**
 * The client ids this node owns or is currently claiming.
 *
 * Invariant: a client id is owned here only while its record names this incarnation under the same token and no other
 * node has consent to take it, except during a suspension or after the store was replaced. If the record names this node but the client id
 * is not owned here (e.g. after a restart, a write of unknown outcome or an unused consent), a claim rewrites the record, which makes any
 * swap still in flight fail.
 */
import { compareTokens, type ClientId, type FencingToken } from '../../core/ids.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import type { OwnedRecord } from './claim-owned.ts'
import { newClaimStats, type ClaimStats } from './claim-stats.ts'
import type { OwnedSession } from './session-readback.ts'
import { WillBudget } from '../wills/will-budget.ts'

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

  /** Returns the removed entry, if any. */
  remove(clientId: ClientId): OwnedRecord | undefined {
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

  /**
   * Gives a session up for a takeover. The session is owned here again only after a new claim, which makes the
   * other node's swap fail.
   */
  release(clientId: ClientId): void {
    this.remove(clientId)
  }
}
