import assert from 'node:assert/strict'
import { StatsHistory } from '../../src/observability/stats-history.ts'

describe('StatsHistory', () => {
  let received: number
  let counts: number[]
  let stats: StatsHistory

  beforeEach(() => {
    received = 1000
    counts = [500, 0, 0]
    const counter = { type: 'counter', help: '', read: () => received } as const
    const bounds = [0.001, 0.05]
    stats = new StatsHistory(
      [
        { ...counter, name: 'mqtt_publishes_received_total' },
        { ...counter, name: 'messages_dropped_total', labels: { cause: 'expired' } },
        { ...counter, name: 'messages_dropped_total', labels: { cause: 'no_link' } },
        { type: 'gauge', name: 'mqtt_connections', help: '', read: () => 7 },
        {
          type: 'histogram',
          name: 'gossip_spread_seconds',
          help: '',
          bounds,
          read: () => ({ counts, sum: 0 }),
        },
      ],
      0,
    )
  })

  afterEach(() => stats.close())

  it('records the message rates and the subscription propagation time of each interval', () => {
    received += 50
    counts[1] = 3
    stats.record(2000)
    stats.record(4000)
    assert.deepEqual(stats.ranges['10m'].series(), {
      received: [25, 0],
      sent: [0, 0],
      dropped: [50, 0],
      connections: [7, 7],
      propagationMs: [50, null],
    })
  })

  it('averages the rates of a longer range, and keeps its highest propagation time', () => {
    received += 120
    counts[1] = 3
    stats.record(2000)
    counts[0] = 600
    stats.record(14_000)
    const { received: rates, propagationMs } = stats.ranges['1h'].series()
    assert.deepEqual(
      [rates, propagationMs],
      [
        [10, 0],
        [50, 1],
      ],
    )
    stats.record(2 * 86_400_000)
    const day = stats.ranges['24h']
    assert.equal(day.series().connections.length * day.intervalMs, 86_400_000)
  })

  it('spreads counts evenly over the intervals missed during a stall, and keeps ten minutes of samples', () => {
    received += 60
    stats.record(6000)
    assert.deepEqual(stats.ranges['10m'].series().received, [10, 10, 10])
    stats.record(3_600_000)
    assert.deepEqual(stats.ranges['10m'].series().received, Array<number>(300).fill(0))
  })
})
