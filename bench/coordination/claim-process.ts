/**
 * A process that claims sessions through etcd, with the production claim code or with an unbatched baseline. `startClaimant` starts it
 * with etcd's URL, a node id and an incarnation.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { EtcdCoordinationStore } from '../../coordination/etcd/etcd-coordination-store.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { encodeOwnership } from '../../coordination/records/session-record.ts'
import { isAtRevision, isPresent, newNonce } from '../../coordination/store/store-calls.ts'
import type { ClaimAnswer } from '../../core/ports/session-ownership.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { serve } from '../helper-process.ts'
import { standaloneClaims, silent } from './standalone-claims.ts'
import { percentile } from '../report/statistics.ts'

const [url = '', nodeId = '', incarnationText = ''] = process.argv.slice(2)
const incarnation = Number(incarnationText)
const clock = new SystemClock()
const random = new SystemRandom()
const keys = coordinationKeys('bench')

const store = await EtcdCoordinationStore.connect({ endpoints: [url], clock, random, logger: silent })
const memberKey = keys.member(nodeId, incarnation)
const claims = await standaloneClaims({ store, clock, random, keys, nodeId, incarnation })

/** A request to a claim process. Requests are sent one at a time. */
export type ClaimRequest = {
  /** The prefix of the client ids whose sessions are claimed. */
  prefix: string
  warmupMs: number
  measureMs: number
  /** `batched`: several claims per etcd transaction, as a node does. `single`: one transaction per claim, for comparison. */
  how: 'batched' | 'single'
} & (
  | { kind: 'storm'; /** Number of claims kept in flight. */ inflight: number }
  | { kind: 'paced'; perSecond: number }
)

/** The result of one `ClaimRequest`. Latencies are in ms, and include a claim's wait for its batch. */
export interface ClaimResult {
  perSecond: number
  p50: number
  p99: number
  curve: [percentile: number, ms: number][]
  /** Mean number of CPU cores that the claim process used during the measurement. */
  cores: number
  /** Mean claims per batch; 0 if no batch was sent. */
  perBatch: number
}

/** Claims a session through the production `SessionClaims`, which batches claims. */
function claimBatched(clientId: string): Promise<ClaimAnswer> {
  return claims.claim({ clientId, cleanStart: false, expiryIntervalSeconds: 3600, will: undefined })
}

/** The unbatched baseline: claims a new session in a transaction of its own. */
async function claimSingle(clientId: string): Promise<ClaimAnswer> {
  const key = keys.session(clientId)
  const value = encodeOwnership({
    node: nodeId,
    incarnation,
    epoch: 1,
    tokenRevision: 0,
    nonce: newNonce(random),
    expiry: 3600,
    how: 'new',
    sinceMs: clock.wallNow(),
  })
  const outcome = await store.transact({
    compare: [isAtRevision(key, 0), isPresent(memberKey)],
    success: [{ type: 'put', key, value }],
    failure: [{ type: 'get', key }],
  })
  if (outcome.outcome !== 'done' || !outcome.result.succeeded)
    throw new Error('a single claim did not succeed')
  const token = { epoch: 1, revision: outcome.result.revision }
  return { status: 'claimed', token, resumableToken: undefined, isTransferred: false }
}

async function run(request: ClaimRequest): Promise<ClaimResult> {
  const { prefix, warmupMs, measureMs, how } = request
  const claim = how === 'batched' ? claimBatched : claimSingle
  const latencies: number[] = []
  const startMs = performance.now() + warmupMs
  const endMs = startMs + measureMs
  let count = 0
  let cpuBefore = process.cpuUsage()
  let batchesBefore = { ...claims.stats }
  setTimeout(() => {
    cpuBefore = process.cpuUsage()
    batchesBefore = { ...claims.stats }
  }, warmupMs)
  /** Makes one claim and records its latency from `dueMs` if it completes within the measured window. */
  const one = async (dueMs: number): Promise<void> => {
    const answer = await claim(`${prefix}-${nodeId}-${++count}`)
    if (answer.status === 'refused') throw new Error(`a claim was refused: ${answer.reason}`)
    const doneMs = performance.now()
    if (doneMs >= startMs && doneMs < endMs) latencies.push(doneMs - dueMs)
  }
  if (request.kind === 'storm') {
    const loop = async (): Promise<void> => {
      while (performance.now() < endMs) await one(performance.now())
    }
    await Promise.all(Array.from({ length: request.inflight }, loop))
  } else {
    const intervalMs = 1000 / request.perSecond
    const inflight: Promise<void>[] = []
    for (let dueMs = performance.now(); dueMs < endMs; dueMs += intervalMs) {
      const waitMs = dueMs - performance.now()
      if (waitMs > 0) await sleep(waitMs)
      // Measure from now, so that a late timer does not count as claim latency.
      inflight.push(one(performance.now()))
    }
    await Promise.all(inflight)
  }
  const cpu = process.cpuUsage(cpuBefore)
  const batches = claims.stats.batches - batchesBefore.batches
  const operations = claims.stats.batchedOperations - batchesBefore.batchedOperations
  return {
    perSecond: (latencies.length / measureMs) * 1000,
    p50: percentile(latencies, 50),
    p99: percentile(latencies, 99),
    curve: [1, 10, 25, 50, 75, 90, 95, 99, 99.9].map(percent => [percent, percentile(latencies, percent)]),
    cores: (cpu.user + cpu.system) / 1000 / measureMs,
    perBatch: batches === 0 ? 0 : operations / batches,
  }
}

const api = { run }
export type ClaimApi = typeof api
serve(api)
