/**
 * Simulates a cluster's session claims against one store in virtual time, either batched by the production
 * `ClaimBatcher` or as one transaction each. The store is the model of etcd that `sim calibrate` validates.
 */
import { ClaimBatcher } from '../../coordination/claims/claim-batcher.ts'
import { newClaimStats } from '../../coordination/claims/claim-stats.ts'
import type { CoordinationStore, CoordinationTransaction } from '../../core/ports/coordination-store.ts'
import { queuedStore, type StoreCosts } from '../calibrate/queued-store.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import { SimCoordinationService } from '../ports/sim-coordination-store.ts'
import { VirtualClock } from '../ports/virtual-clock.ts'
import { microtaskDrainer } from '../world/ambient.ts'

export interface ClaimsTask {
  readonly kind: 'claims'
  readonly isBatched: boolean
  readonly seed: number
  readonly nodes: number
  /** Poisson arrival rate for the whole cluster. */
  readonly claimsPerSecond: number
  readonly claims: number
  readonly costs: StoreCosts
}

export interface ClaimsResult {
  readonly claims: number
  readonly transactions: number
  /** Virtual time from the start of the run to the last response. */
  readonly seconds: number
  readonly p50Ms: number
  readonly p99Ms: number
}

export async function runClaims(task: ClaimsTask): Promise<ClaimsResult> {
  const clock = new VirtualClock(microtaskDrainer())
  const service = new SimCoordinationService(clock)
  service.state.transact({
    compare: [],
    success: [{ type: 'put', key: MEMBER_KEY, value: RECORD }],
    failure: [],
  })
  const queued = queuedStore(service, clock, SeededRandom.for(task.seed, 'store'), task.costs)
  let transactions = 0
  const store: CoordinationStore = {
    ...queued,
    transact: transaction => {
      transactions++
      return queued.transact(transaction)
    },
  }
  const random = new SeededRandom(task.seed)
  const batchers = Array.from(
    { length: task.nodes },
    () => new ClaimBatcher({ store, clock }, () => MEMBER_KEY, newClaimStats()),
  )
  const tookMs: number[] = []
  let endMs = 0
  let atMs = 0
  for (let claim = 0; claim < task.claims; claim++) {
    atMs += (-Math.log(1 - random.fraction()) * 1000) / task.claimsPerSecond
    const dueMs = atMs
    const batcher = batchers[random.uint32() % task.nodes] as ClaimBatcher
    const done = (): void => {
      endMs = clock.now()
      tookMs.push(endMs - dueMs)
    }
    clock.schedule(dueMs, () => {
      const transaction = claimOf(claim)
      const answered = task.isBatched
        ? batcher.submit(`client-${claim}`, () => transaction, Infinity)
        : store.transact({ compare: [], success: [{ type: 'transaction', transaction }], failure: [] })
      void answered.then(done)
    })
  }
  while (tookMs.length < task.claims) await clock.advance(1000)
  tookMs.sort((a, b) => a - b)
  const at = (share: number): number =>
    tookMs[Math.min(tookMs.length - 1, Math.floor(tookMs.length * share))] ?? 0
  return {
    claims: task.claims,
    transactions,
    seconds: endMs / 1000,
    p50Ms: at(0.5),
    p99Ms: at(0.99),
  }
}

/** A batch is applied only while its node's member key exists. */
const MEMBER_KEY = 'member'
const RECORD = new Uint8Array(150)

function claimOf(client: number): CoordinationTransaction {
  const key = `/grapevine/mesh/sessions/${String(client % 4096).padStart(4, '0')}/client-${client}`
  return { compare: [], success: [{ type: 'put', key, value: RECORD }], failure: [{ type: 'get', key }] }
}
