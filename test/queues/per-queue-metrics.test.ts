import assert from 'node:assert/strict'
import type { QueueDeclaration, QueueStatus } from '../../core/ports/queues.ts'
import { LABELLED_QUEUES_MAX, perQueueMetrics } from '../../src/queues/per-queue-metrics.ts'

const CONSUMER = { isSilent: false, isReader: false }

const declaration = (name: string, options: object = {}) =>
  ({ name, maxBytes: 100, ...options }) as QueueDeclaration
const partition = (name: string, consumers: object[], status: object = {}) =>
  ({ name, consumers, messages: 1, bytes: 10, oldestMs: 1000, ...status }) as unknown as QueueStatus

/** Returns the values of one metric by queue name. */
function valuesOf(name: string, declared: QueueDeclaration[], here: QueueStatus[]): Record<string, unknown> {
  const metrics = perQueueMetrics(declared, here, () => 100).filter(metric => metric.name === name)
  return Object.fromEntries(metrics.map(metric => [metric.labels?.['queue'] ?? '', metric.read()]))
}

describe('The metrics per queue', () => {
  it('call a queue unconsumed only if it has messages that nobody reads, and should have a consumer', () => {
    const declared = [
      ...['acme:orders', 'hung', 'empty', 'log', 'dead'].map(name => declaration(name)),
      declaration('mail', { deadLetters: 'dead' }),
      declaration('lake', { connector: {} }),
    ]
    const here = [
      ...['acme:orders', 'dead', 'lake'].map(name => partition(name, [])),
      partition('hung', [{ ...CONSUMER, isSilent: true }]),
      partition('empty', [], { messages: 0 }),
      partition('log', [{ ...CONSUMER, isReader: true }]),
      partition('mail', [CONSUMER]),
    ]
    assert.deepEqual(valuesOf('queue_unconsumed', declared, here), {
      'acme:orders': 1,
      hung: 1,
      empty: 0,
      log: 0,
      dead: 0,
      mail: 0,
    })
  })

  it('report the fullest partition, which drops messages first', () => {
    const here = [partition('orders', [], { bytes: 45 }), partition('orders', [], { bytes: 5 })]
    assert.deepEqual(valuesOf('queue_fill_ratio', [declaration('orders', { partitions: 2 })], here), {
      orders: 0.9,
    })
  })

  it('are limited to the queues that most need attention', () => {
    const names = Array.from({ length: 500 }, (_, index) => `q${index}`)
    const declared = [...names, 'unconsumed'].map(name => declaration(name))
    const here = [
      ...names.map((name, index) => partition(name, [CONSUMER], { oldestMs: 1000 + index })),
      partition('unconsumed', []),
    ]
    const labelled = Object.keys(valuesOf('queue_backlog_messages', declared, here))
    assert.deepEqual([labelled.length, ...labelled.slice(0, 2)], [LABELLED_QUEUES_MAX, 'unconsumed', 'q499'])
    assert.deepEqual(valuesOf('queue_series_omitted', declared, here), { '': 501 - LABELLED_QUEUES_MAX })
  })
})
