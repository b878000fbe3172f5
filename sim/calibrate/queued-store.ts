/**
 * A simulated store with etcd's group commit: each log write covers everything that arrived during the previous one. A
 * write has a fixed cost plus costs per transaction and per session claim, and some responses are delayed further.
 *
 * Each nested transaction is charged as one claim, with a minimum of one per request. Invariant: transactions execute in request order.
 */
import { BATCHES_IN_FLIGHT_MAX, OPERATIONS_MAX } from '../../coordination/claims/claim-batcher.ts'
import type {
  CoordinationOutcome,
  CoordinationStore,
  CoordinationTransaction,
} from '../../core/ports/coordination-store.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Constants } from '../constants/constants.ts'
import type { SimCoordinationService } from '../ports/sim-coordination-store.ts'
import type { VirtualClock } from '../ports/virtual-clock.ts'

/** Number of single-claim transactions in flight when etcd is measured. */
export const SINGLE_CLAIMS = 64

/** The simulated etcd's service time in ms: per log write, plus per transaction and per session claim in that write. */
export interface StoreCosts {
  readonly perWrite: number
  readonly perTransaction: number
  readonly perClaim: number
  /** P99 of a random extra delay of each response. The delay does not hold up other transactions. */
  readonly extraDelayP99: number
}

/**
 * Derives the costs per write, transaction and claim from the low-load write latency and the rates of single and
 * batched claims. Assumes that every round of the transactions in flight takes two log writes: the first transaction to be reissued
 * gets a write of its own, and the rest share the next.
 */
export function storeCosts({ values }: Constants): StoreCosts {
  const alone = values['etcd.writeMsP50'].value
  const singles = 1000 / values['etcd.claimsPerSecondSingle'].value
  const batches = (1000 * OPERATIONS_MAX) / values['etcd.claimsPerSecondBatched'].value
  const perWrite = Math.max(0, (alone - singles) / (1 - 2 / SINGLE_CLAIMS))
  const single = Math.max(0, singles - (2 * perWrite) / SINGLE_CLAIMS)
  const batch = Math.max(single, batches - (2 * perWrite) / BATCHES_IN_FLIGHT_MAX)
  const perClaim = (batch - single) / (OPERATIONS_MAX - 1)
  const perTransaction = Math.max(0, single - perClaim)
  return {
    perWrite,
    perTransaction,
    perClaim,
    extraDelayP99: Math.max(0, values['etcd.writeMsP99'].value - alone),
  }
}

/** Returns a store client whose transactions wait for the simulated group commit. Other calls have the service's normal latency. */
export function queuedStore(
  service: SimCoordinationService,
  clock: VirtualClock,
  random: Random,
  costs: StoreCosts,
): CoordinationStore {
  const rest = service.connect()
  const wait = (ms: number): Promise<void> => new Promise(resolve => clock.schedule(ms, () => resolve()))
  let waiting: { readonly claims: number; readonly written: () => void }[] = []
  let isWriting = false
  const writeNext = (): void => {
    isWriting = waiting.length > 0
    if (!isWriting) return
    const batch = waiting
    waiting = []
    const claims = batch.reduce((sum, { claims }) => sum + claims, 0)
    const ms = costs.perWrite + batch.length * costs.perTransaction + claims * costs.perClaim
    clock.schedule(ms, () => {
      for (const { written } of batch) written()
      writeNext()
    })
  }
  const transact = async (transaction: CoordinationTransaction): Promise<CoordinationOutcome> => {
    const nested = transaction.success.filter(({ type }) => type === 'transaction').length
    await new Promise<void>(written => {
      waiting.push({ claims: Math.max(1, nested), written })
      if (!isWriting) writeNext()
    })
    const result = service.state.transact(transaction)
    service.settle()
    await wait(extraDelayMs(random, costs))
    return 'refused' in result
      ? { outcome: 'unavailable', reason: result.refused, isRefusal: true }
      : { outcome: 'done', result }
  }
  return {
    transact,
    get: key => rest.get(key),
    range: prefix => rest.range(prefix),
    grantLease: ttlMs => rest.grantLease(ttlMs),
    keepAlive: leaseId => rest.keepAlive(leaseId),
    revokeLease: leaseId => rest.revokeLease(leaseId),
    watch: (prefix, watcher) => rest.watch(prefix, watcher),
    compact: revision => rest.compact(revision),
    status: () => rest.status(),
    close: () => rest.close(),
  }
}

/** Draws the extra delay: zero half of the time, otherwise exponential and scaled to match `extraDelayP99`. */
function extraDelayMs(random: Random, { extraDelayP99 }: StoreCosts): number {
  const fraction = random.fraction()
  return fraction < 0.5 ? 0 : (-Math.log((1 - fraction) * 2) * extraDelayP99) / Math.log(50)
}
