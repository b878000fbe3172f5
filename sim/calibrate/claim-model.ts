import { coordinationKeys, type CoordinationKeys } from '../../coordination/records/keys.ts'
import type { SessionClaims } from '../../coordination/claims/session-claims.ts'
import { isAtRevision, isPresent } from '../../coordination/store/store-calls.ts'
import type { CoordinationStore } from '../../core/ports/coordination-store.ts'
import { SeededRandom } from '../ports/seeded-random.ts'
import { SimCoordinationService } from '../ports/sim-coordination-store.ts'
import { VirtualClock } from '../ports/virtual-clock.ts'
import { standaloneClaims } from '../../bench/coordination/standalone-claims.ts'
import { queuedStore, type StoreCosts } from './queued-store.ts'
import { percentile } from '../../bench/report/statistics.ts'

const NODE = 'node-0'
const WARM_UP_MS = 300
const MEASURED_MS = 5000

export interface ClaimLoad {
  /** Whether session claims are batched as in production, or use one transaction each. */
  readonly how: 'batched' | 'single'
  /** Either a fixed number of claims in flight (`inflight`), or a fixed rate of claims (`perSecond`). */
  readonly load: { readonly inflight: number } | { readonly perSecond: number }
}

export interface ClaimFigures {
  readonly perSecond: number
  readonly p50: number
  readonly p99: number
}

/** Runs session claims in virtual time against a simulated etcd with these costs; returns their rate and latency. */
export async function modelClaims({ how, load }: ClaimLoad, costs: StoreCosts): Promise<ClaimFigures> {
  const clock = new VirtualClock()
  const random = new SeededRandom(1)
  const store = queuedStore(new SimCoordinationService(clock), clock, random, costs)
  const keys = coordinationKeys('calibrate')
  const starting = standaloneClaims({ store, clock, random, keys, nodeId: NODE, incarnation: 1 })
  await clock.advance(1000)
  const claims = await starting
  const claim = how === 'batched' ? batched(claims) : single(store, keys, keys.member(NODE, 1))
  const startMs = clock.now() + WARM_UP_MS
  const endMs = startMs + MEASURED_MS
  const latencies: number[] = []
  let count = 0
  const one = async (): Promise<void> => {
    const fromMs = clock.now()
    await claim(`client-${++count}`)
    if (clock.now() >= startMs && clock.now() < endMs) latencies.push(clock.now() - fromMs)
  }
  if ('inflight' in load) {
    const loop = async (): Promise<void> => {
      while (clock.now() < endMs) await one()
    }
    for (let i = 0; i < load.inflight; i++) void loop()
  } else {
    const timer = clock.repeat(1000 / load.perSecond, () => void one())
    clock.schedule(endMs - clock.now(), () => timer.cancel())
  }
  await clock.advance(endMs - clock.now() + 1000)
  await store.close()
  return {
    perSecond: (latencies.length / MEASURED_MS) * 1000,
    p50: percentile(latencies, 50),
    p99: percentile(latencies, 99),
  }
}

function batched(claims: SessionClaims) {
  return async (clientId: string): Promise<void> => {
    const request = { clientId, cleanStart: false, expiryIntervalSeconds: 3600, will: undefined }
    const { status } = await claims.claim(request)
    if (status === 'refused') throw new Error('a claim of a new session was refused')
  }
}

function single(store: CoordinationStore, keys: CoordinationKeys, member: string) {
  const value = new Uint8Array(100)
  return async (clientId: string): Promise<void> => {
    const key = keys.session(clientId)
    await store.transact({
      compare: [isAtRevision(key, 0), isPresent(member)],
      success: [{ type: 'put', key, value }],
      failure: [],
    })
  }
}
