/** The wills that this node keeps in the coordination store (PROTOCOL 11). */
import type { ClientId, FencingToken } from '../../core/ids.ts'
import type { SessionHolder } from '../../core/ports/session-ownership.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import type { ClaimRewrites, RewriteContext } from '../claims/claim-rewrites.ts'
import type { OwnedSessions, OwnedRecord } from '../claims/owned-sessions.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { LEFT_OUT_BYTES, markedAtMs } from '../records/will-record.ts'

interface StoredWillsContext
  extends Pick<CoordinationContext, 'store' | 'keys' | 'nodeId'>, Pick<RewriteContext, 'self'> {
  readonly owned: OwnedSessions
  readonly held: Pick<SessionHolder, 'willOf'>
  readonly rewrites: ClaimRewrites
}

/** A will that another node made due while it considered this incarnation dead. */
export interface TakenWill {
  readonly clientId: ClientId
  readonly isConfirmed: boolean
}

export class StoredWills {
  readonly #context: StoredWillsContext

  constructor(context: StoredWillsContext) {
    this.#context = context
  }

  /** Implements `SessionOwnership.setWill`. */
  set(
    clientId: ClientId,
    token: FencingToken,
    will: WillRecord | undefined,
    dueAtMs?: number,
  ): Promise<boolean> {
    const { owned, rewrites } = this.#context
    const record = owned.under(clientId, token)
    if (record === undefined) return Promise.resolve(false)
    const value = this.#charge(clientId, record, will, dueAtMs)
    if (value !== undefined) return rewrites.putWill(clientId, record, value)
    if (record.hasWill) rewrites.deleteWill(clientId, record)
    return Promise.resolve(true)
  }

  /** Implements `SessionOwnership.isWillLeftOut`. */
  isLeftOut(clientId: ClientId): boolean {
    return this.#context.owned.get(clientId)?.willBytes === LEFT_OUT_BYTES
  }

  /** Encodes an owned session's stored will again, for a store that was replaced. */
  encodedOf(clientId: ClientId, record: OwnedRecord): Uint8Array | undefined {
    if (!record.hasWill) return undefined
    const stored = this.#context.held.willOf(clientId)
    record.hasWill = stored !== undefined
    return this.#charge(clientId, record, stored?.will, stored?.dueAtMs)
  }

  /**
   * Returns the owned sessions whose wills are marked or missing in the store, except those with a pending write or claim. Call after
   * re-registering, which stops other nodes from taking further wills. Rejects with COORDINATION_UNAVAILABLE.
   */
  async findTaken(): Promise<readonly TakenWill[]> {
    const { store, keys, nodeId, owned, rewrites } = this.#context
    const isStored = ([clientId, { hasWill }]: [ClientId, OwnedRecord]): boolean =>
      hasWill && !rewrites.isPending(clientId) && !owned.claiming.has(clientId)
    const expected = [...owned.records].filter(isStored)
    if (expected.length === 0) return []
    const prefix = keys.willsOf(nodeId, this.#context.self().incarnation)
    const { entries } = await store.range(prefix)
    const values = new Map(entries.map(({ key, value }) => [key.slice(prefix.length), value]))
    return expected.flatMap(([clientId]) => {
      const value = values.get(clientId)
      return value === undefined || markedAtMs(value) !== undefined
        ? { clientId, isConfirmed: value === undefined && !this.isLeftOut(clientId) }
        : []
    })
  }

  /** Encodes the will and charges it to the budget in place of the session's previous will. */
  #charge(
    clientId: ClientId,
    record: OwnedRecord,
    will: WillRecord | undefined,
    dueAtMs?: number,
  ): Uint8Array | undefined {
    const value = this.#context.owned.willBudget.take(clientId, will, dueAtMs, record.willBytes)
    record.willBytes = value?.length ?? 0
    return value
  }
}
