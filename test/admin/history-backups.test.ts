import assert from 'node:assert/strict'
import { gauge } from '../../core/metric-builders.ts'
import { HistoryBackups, type ChartedMember } from '../../src/admin/history-backups.ts'
import { StatsHistory } from '../../src/observability/stats-history.ts'
import { FakeMembers } from './fake-node.ts'

describe('The backups of chart histories', () => {
  const A = { nodeId: 'a', incarnation: 1 }
  let mesh: FakeMembers
  let members: ChartedMember[]
  let a: HistoryBackups

  function start(nodeId: string, connections: number): HistoryBackups {
    const stats = new StatsHistory([gauge('mqtt_connections', '', () => connections)], 0)
    stats.close()
    stats.record(4000)
    const backups = new HistoryBackups(stats, mesh.of(nodeId), () => members)
    backups.requests.serve(() => Promise.reject(new Error('unexpected request')))
    return backups
  }

  const kept = (nowMs: number, unlinked: string[] = [], silent = unlinked) =>
    a.select(a.departed('10m', unlinked, nowMs), silent).map(({ history }) => history.connections?.join())

  beforeEach(async () => {
    mesh = new FakeMembers()
    members = [A, ...['b', 'b.w1'].map(nodeId => ({ nodeId, machine: 'b', incarnation: 1 }))]
    a = start('a', 1)
    start('b', 5)
    start('b.w1', 7)
    await a.fetch('a', 0)
  })

  it('keep the workers of a crashed node until they leave the time range', () => {
    assert.deepEqual(kept(0), [])
    members = [A]
    assert.deepEqual(kept(4000), ['5,5,0,0', '7,7,0,0'])
    assert.deepEqual(kept(600_000), [])
    assert.equal(a.departed('1h', [], 600_000).length, 2)
  })

  it('keep the earlier process of a restarted node', async () => {
    members = [A, { nodeId: 'b', incarnation: 2 }]
    start('b', 9)
    await a.fetch('a', 2000)
    assert.deepEqual(kept(2000), ['5,5,0', '7,7,0'])
  })

  it('are dropped once they have left the longest range', async () => {
    members = [A]
    await a.fetch('a', 86_000_000)
    assert.equal(kept(0).length, 2)
    await a.fetch('a', 86_400_000)
    assert.deepEqual(kept(0), [])
  })

  it('cover an unreachable member, unless it has responded to the asking node', () => {
    assert.equal(kept(0, ['b']).length, 2)
    assert.deepEqual(kept(0, ['b'], []), [])
  })

  it('count a process once if two nodes offer it', () => {
    members = [A]
    const offered = a.departed('10m', [], 0)
    assert.equal(a.select([...offered, ...offered], []).length, 2)
  })

  it('ignore an error response', async () => {
    mesh.of('b').serve(async () => Buffer.from('{"status":404,"body":""}'))
    await a.fetch('a', 0)
    members = [A]
    assert.deepEqual(kept(0), ['7,7'])
  })
})
