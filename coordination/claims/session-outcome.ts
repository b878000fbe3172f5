import type { ClientId, FencingToken, NodeId } from '../../src/core/ids.ts'
import { compareTokens } from '../../src/core/ids.ts'
import type { CoordinationEntry, CoordinationStore } from '../../src/core/ports/coordination-store.ts'
import type { StagedOrigin } from '../../src/core/ports/storage/session-journal.ts'
import type { Random } from '../../src/core/ports/random.ts'
import type { CoordinationKeys } from '../records/keys.ts'
import {
  decodeOwnership,
  encodeOwnership,
  type OwnershipOrigin,
  type StoredOwnership,
} from '../records/session-record.ts'
import { isAtRevision, newNonce, resultOf } from '../store/store-calls.ts'

/**
 * Outcome of an outgoing migration. `kept`: no node took the session, and any swap still in flight will fail. `moved`:
 * another node owns it. `ended`: it has no owner. `unknown`: undecided, e.g. the store is down or was just replaced.
 */
export type MigrationOutcome =
  { readonly outcome: 'kept' | 'ended' | 'unknown' } | { readonly outcome: 'moved'; readonly to: NodeId }

/** Origins in the record of a session that migrated here. It is `reconnect` if claimed again while its state was still staged. */
const RESUMED_ORIGINS: ReadonlySet<OwnershipOrigin> = new Set(['moved', 'reconnect'])

interface OutcomePorts {
  readonly store: CoordinationStore
  readonly random: Random
  /** True while records may be missing or stale because the store was replaced. If omitted, always false. */
  readonly isSettling?: () => boolean
}

/**
 * Determines the outcome of migrations from the ownership records.
 *
 * Invariants: `kept` is returned only after rewriting the record under the same token, so that a claimant with consent
 * finds another revision (PROTOCOL 5.3). After the store was emptied or restored, neither a record nor its absence is
 * trusted until every owner has had time to reclaim its sessions.
 */
export class SessionOutcomes {
  readonly #ports: OutcomePorts
  readonly #keys: CoordinationKeys
  readonly #nodeId: NodeId

  constructor(ports: OutcomePorts, keys: CoordinationKeys, nodeId: NodeId) {
    this.#ports = ports
    this.#keys = keys
    this.#nodeId = nodeId
  }

  /** Revokes this node's consent to a takeover, or reports that the claimant has already used it. Never rejects. */
  async settle(clientId: ClientId, token: FencingToken): Promise<MigrationOutcome> {
    const read = await this.#read(clientId)
    if (read === 'unknown') return { outcome: read }
    const { entry, record } = read
    if (record?.node !== this.#nodeId || compareTokens(record.token, token) !== 0)
      return outcomeOf(record, this.#nodeId)
    const value = encodeOwnership({
      ...record,
      tokenRevision: token.revision,
      nonce: newNonce(this.#ports.random),
    })
    const key = this.#keys.session(clientId)
    const written = await this.#ports.store.transact({
      compare: [isAtRevision(key, entry?.modRevision ?? 0)],
      success: [{ type: 'put', key, value }],
      failure: [{ type: 'get', key }],
    })
    if (written.outcome !== 'done' || this.#ports.isSettling?.() === true) return { outcome: 'unknown' }
    if (written.result.succeeded) return { outcome: 'kept' }
    const [found] = written.result.results
    const changed =
      found?.type === 'get' && found.entry !== undefined ? decodeOwnership(found.entry) : undefined
    return outcomeOf(changed, this.#nodeId)
  }

  /** Reads the current owner without writing. Never returns `kept`. */
  async find(clientId: ClientId): Promise<MigrationOutcome> {
    const read = await this.#read(clientId)
    return read === 'unknown' ? { outcome: read } : outcomeOf(read.record, this.#nodeId)
  }

  /** Returns this node's token for a staged session if the record shows it migrated here from `from`. May reject. */
  async tokenOfStaged(clientId: ClientId, from: StagedOrigin): Promise<FencingToken | undefined> {
    const key = this.#keys.session(clientId)
    const get = { compare: [], success: [{ type: 'get', key } as const], failure: [] }
    const [found] = resultOf(await this.#ports.store.transact(get)).results
    const record =
      found?.type === 'get' && found.entry !== undefined ? decodeOwnership(found.entry) : undefined
    const isOwn =
      record?.node === this.#nodeId && RESUMED_ORIGINS.has(record.how) && record.from === from.nodeId
    return isOwn && compareTokens(record.token, from.token) > 0 ? record.token : undefined
  }

  async #read(
    clientId: ClientId,
  ): Promise<{ entry: CoordinationEntry | undefined; record: StoredOwnership | undefined } | 'unknown'> {
    const key = this.#keys.session(clientId)
    const outcome = await this.#ports.store.transact({
      compare: [],
      success: [{ type: 'get', key }],
      failure: [],
    })
    if (outcome.outcome !== 'done' || this.#ports.isSettling?.() === true) return 'unknown'
    const [found] = outcome.result.results
    const entry = found?.type === 'get' ? found.entry : undefined
    return { entry, record: entry && decodeOwnership(entry) }
  }
}

/** Derives the outcome from a record. One that names this node gives `unknown`: a local claim will decide. */
function outcomeOf(record: StoredOwnership | undefined, nodeId: NodeId): MigrationOutcome {
  if (record === undefined) return { outcome: 'ended' }
  return record.node === nodeId ? { outcome: 'unknown' } : { outcome: 'moved', to: record.node }
}
