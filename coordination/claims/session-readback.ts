import { batches } from '../../core/collections/batches.ts'
import { compareTokens, type ClientId, type FencingToken } from '../../core/ids.ts'
import { GrapevineError } from '../../core/errors.ts'
import { limits } from '../../core/limits.ts'
import type {
  CoordinationCompare,
  CoordinationOperation,
  CoordinationTransactionResult,
} from '../../core/ports/coordination-store.ts'
import { forEachConcurrently } from '../../core/promises.ts'
import { type StoredOwnership, ownershipOf } from '../records/session-record.ts'
import { isAtRevision, isPresent, resultOf, withRetries } from '../store/store-calls.ts'
import type { CoordinationContext } from '../coordination-context.ts'

export interface OwnedSession {
  readonly clientId: ClientId
  readonly token: FencingToken
}

const CONCURRENT_READS = 8
/** Sessions checked per transaction. One comparison of each transaction is reserved for the member key. */
const PAGE_SESSIONS = limits.coordinationTransactionOpsMax - 1
const PAGE_RETRY_MS = 15_000

/** Result of checking this node's sessions against their records in the coordination store. */
interface ReadBack {
  /** Sessions whose record is missing or has another token, except those in `renewed`. */
  readonly superseded: ClientId[]
  /** The records of the `superseded` sessions that have a newer token. */
  readonly successors: ReadonlyMap<ClientId, StoredOwnership>
  /** Sessions that this node claimed again without persisting the new token, each with that token. */
  readonly renewed: readonly OwnedSession[]
  /** True if a record has an older token of the current epoch. Tokens only increase, so the store was restored from a backup. */
  readonly hasRegressed: boolean
}

interface ReadBackContext extends Pick<CoordinationContext, 'store' | 'clock' | 'random' | 'keys'> {
  /**
   * This incarnation's member key. Every read requires it to exist, since otherwise the store may have been emptied.
   */
  readonly memberKey: string
  /** The store's current epoch. */
  readonly epoch: number
}

/**
 * Compares sessions with their records, using read-only transactions. `isRenewal` tells whether a record with a newer
 * token is this node's own claim, whose token never reached the disk. Rejects with COORDINATION_UNAVAILABLE.
 */
export async function readBack(
  context: ReadBackContext,
  sessions: Iterable<OwnedSession>,
  isRenewal: (record: StoredOwnership) => boolean = () => false,
): Promise<ReadBack> {
  const superseded: ClientId[] = []
  const successors = new Map<ClientId, StoredOwnership>()
  const renewed: OwnedSession[] = []
  let hasRegressed = false
  const pages = batches(sessions, PAGE_SESSIONS, Infinity, () => 0)
  await forEachConcurrently(pages, CONCURRENT_READS, async page => {
    if (await areUnchanged(context, page)) return
    const tokens = page.map(({ token }) => token) // a session that is claimed during the read gets a newer one
    const records = await readRecords(context, page)
    hasRegressed ||= tokens.some((token, index) => {
      const stored = records[index]?.token
      return stored?.epoch === context.epoch && compareTokens(stored, token) < 0
    })
    page.forEach(({ clientId, token }, index) => {
      const record = records[index]
      const order = record === undefined ? -1 : compareTokens(record.token, token)
      if (order === 0) return
      if (record === undefined || order < 0) superseded.push(clientId)
      else if (isRenewal(record)) renewed.push({ clientId, token: record.token })
      else {
        superseded.push(clientId)
        successors.set(clientId, record)
      }
    })
  })
  return { superseded, successors, renewed, hasRegressed }
}

/**
 * True if every record is still at its token's revision, the usual case, which the store confirms without sending any
 * record. False if the member key is missing, or if a token is from another epoch, whose revisions are not comparable.
 */
async function areUnchanged(context: ReadBackContext, page: readonly OwnedSession[]): Promise<boolean> {
  const { keys, memberKey, epoch } = context
  if (page.some(({ token }) => token.epoch !== epoch)) return false
  const unchanged = page.map(({ clientId, token }) => isAtRevision(keys.session(clientId), token.revision))
  return (await read(context, [isPresent(memberKey), ...unchanged], [])).succeeded
}

async function readRecords(
  context: ReadBackContext,
  page: readonly OwnedSession[],
): Promise<(StoredOwnership | undefined)[]> {
  const gets = page.map(({ clientId }) => ({ type: 'get' as const, key: context.keys.session(clientId) }))
  const { succeeded, results } = await read(context, [isPresent(context.memberKey)], gets)
  if (!succeeded)
    throw new GrapevineError(
      'COORDINATION_UNAVAILABLE',
      'this node is not currently registered as a cluster member',
    )
  return results.map(ownershipOf)
}

/** Reads one page with its own retries, so that one timeout does not discard the pages already verified. */
function read(
  context: ReadBackContext,
  compare: readonly CoordinationCompare[],
  success: readonly CoordinationOperation[],
): Promise<CoordinationTransactionResult> {
  return withRetries(context, PAGE_RETRY_MS, async () =>
    resultOf(await context.store.transact({ compare, success, failure: [] })),
  )
}
