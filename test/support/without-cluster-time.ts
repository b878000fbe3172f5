import { mock } from 'node:test'
import { ClusterClock } from '../../core/cluster-clock.ts'

/** Wraps a test so that the brokers it starts confirm no cluster time, as when no majority of clocks agrees. A wrong clock then reaches their stamps. */
export function withoutClusterTime<Result>(test: () => Promise<Result>): () => Promise<Result> {
  return async () => {
    const mocked = mock.method(ClusterClock.prototype, 'update', () => undefined)
    return test().finally(() => mocked.mock.restore())
  }
}
