import { STORE_CALL_BOUNDS } from '../../../core/latency-histogram.ts'
import type { StoreGuard } from '../../../coordination/store/store-guard.ts'
import type { StoreSize } from '../../../coordination/store/store-size.ts'
import { storeCalls, storeFailures } from '../../../coordination/store/store-stats.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { metricBuilders } from '../../../core/metric-builders.ts'

const { counter, counters, gauge } = metricBuilders('coordination_store_')

const BREAKER_STATES = { closed: 0, 'half-open': 1, open: 2 } as const

/** Metrics of this node's calls to the coordination store, and of that store's size. */
export function storeMetrics({ stats, breaker, refusal }: StoreGuard, size: StoreSize): Metric[] {
  return [
    ...storeCalls.map((call): Metric => ({
      name: 'coordination_store_call_seconds',
      type: 'histogram',
      help: 'Latency of coordination store calls in seconds, including failed calls.',
      labels: { call },
      bounds: STORE_CALL_BOUNDS,
      read: () => stats.latency[call].read(),
    })),
    ...storeFailures.map((kind): Metric => ({
      name: 'coordination_store_failures_total',
      type: 'counter',
      help:
        'Failed coordination store calls: unavailable (not applied), unknown (possibly applied), ' +
        'refused (rejected by the store), held (not sent because the circuit breaker was open).',
      labels: { kind },
      read: () => stats.failures[kind],
    })),
    gauge(
      'breaker_state',
      'State of the circuit breaker for coordination store calls: 0 closed, 1 half-open, 2 open.',
      () => BREAKER_STATES[breaker.state],
    ),
    counter(
      'breaker_opened',
      'Times the circuit breaker opened after repeated failures.',
      () => breaker.opened,
    ),
    gauge(
      'refusing',
      '1 while the coordination store is reachable but rejects requests (permission denied, wrong password, out of space); /ready gives the reason.',
      () => (refusal.reason === undefined ? 0 : 1),
    ),
    ...counters(() => stats, {
      watchResets: ['watch_resets', 'Times a watch lost continuity and its keys were reloaded.'],
      puts: ['puts', 'Keys this node wrote.'],
      deletes: ['deletes', 'Keys this node deleted.'],
      putBytes: ['put_bytes', 'Bytes of keys and values this node wrote.'],
      sessionPuts: ['session_puts', 'Session records this node wrote.'],
      sessionPutBytes: ['session_put_bytes', 'Bytes of session records this node wrote, keys included.'],
    }),
    gauge(
      'size_bytes',
      'Size of the coordination store on disk in bytes, including history; 0 until first reported.',
      () => size.status?.sizeBytes ?? 0,
    ),
    gauge(
      'in_use_bytes',
      'Bytes of the coordination store that are in use.',
      () => size.status?.sizeInUseBytes ?? 0,
    ),
    gauge(
      'quota_bytes',
      'Size in bytes at which the coordination store refuses writes; 0 if it has no quota.',
      () => size.status?.quotaBytes ?? 0,
    ),
    gauge(
      'alarm',
      '1 while the coordination store has an alarm and refuses writes (NOSPACE or CORRUPT).',
      () => (size.status?.alarm === undefined ? 0 : 1),
    ),
    gauge(
      'nearly_full',
      '1 while new persistent sessions are refused because the coordination store is nearly full.',
      () => (size.isNearQuota() ? 1 : 0),
    ),
  ]
}
