import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { FleetClient } from '../../bench/fleet/fleet-client.ts'
import { outages } from '../../bench/fleet/fleet-events.ts'
import { FleetNode } from '../../bench/fleet/fleet-node.ts'
import { runFleet, type FleetResult } from '../../bench/fleet/fleet-run.ts'
import { etcd } from '../../bench/peers/etcd.ts'

describe('grapevine bench fleet', function () {
  this.timeout(600_000)

  afterEach(() => mock.restoreAll())

  it('loses no message when a node with 2,000 sessions restarts, crashes or is permanently lost, also in etcd mode', async () => {
    const results: FleetResult[] = []
    const events = ['restart', 'to-etcd', 'crash', 'to-gossip', 'death'] as const
    const plan = { sessions: 2000, nodes: 4, events, signal: new AbortController().signal }
    await runFleet({ ...plan, onProgress() {}, onResult: result => results.push(result) })
    assert.deepEqual(
      results.map(({ event, lost }) => [event, lost]),
      ['fill', ...events].map(event => [event, 0]),
    )
    assert.equal(results[1]?.failedOver, false)
  })

  it('does not restart a node when the run is aborted while that node is stopping', async () => {
    const abort = new AbortController()
    const exited = Promise.withResolvers<void>()
    const succeed = () => Promise.resolve(true)
    const client = { subscribe: succeed, publish: succeed, disconnect: succeed, receive: async () => {} }
    mock.method(FleetClient, 'connect', () => Promise.resolve(client))
    mock.method(etcd, 'start', () => Promise.resolve({ port: 0, stop: succeed }))
    mock.method(FleetNode.prototype, 'awaitReplica', succeed)
    mock.method(FleetNode.prototype, 'sessionCount', () => Promise.resolve(1))
    const start = mock.method(FleetNode.prototype, 'start', succeed)
    // The node outlasts SIGTERM, and exits when the run's cleanup sends SIGKILL.
    mock.method(FleetNode.prototype, 'stop', (signal: string) => {
      if (signal === 'SIGTERM') abort.abort()
      else exited.resolve()
      return exited.promise
    })
    const plan = { sessions: 1, nodes: 3, events: outages, signal: abort.signal }
    await assert.rejects(runFleet({ ...plan, onProgress() {}, onResult() {} }), {
      name: 'AbortError',
    })
    await nextTurn()
    assert.equal(start.mock.callCount(), 3)
  })
})
