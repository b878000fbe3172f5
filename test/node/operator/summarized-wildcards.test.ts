import assert from 'node:assert/strict'
import { ClusterWorld } from '../support/cluster-world.ts'

describe('Explaining a topic whose per-device wildcard is summarized in a Bloom filter', function () {
  this.timeout(60_000)

  it('names only the node of that device, although another node has wildcard filters of the same shape', async () => {
    // Simulated nodes summarize wildcard filters however few there are, so two devices per node are enough.
    const world = await ClusterWorld.start(1)
    for (const id of [1, 2]) await world.subscribe(`device-${id}`, 'node-1', `devices/${id}/#`)
    for (const id of [3, 4]) await world.subscribe(`device-${id}`, 'node-2', `devices/${id}/#`)
    const { inspector } = world.node('node-0').broker?.parts ?? assert.fail('node-0 is down')
    const recipients = (topic: string): string[] =>
      inspector
        .explain({ topic, qos: 1, publisher: '' })
        .nodes.list.map(({ nodeId, reasons }) => `${nodeId}: ${reasons.map(({ kind }) => kind).join()}`)

    // A Bloom filter match has the reason `exact`; a wildcard announced verbatim would have `pattern`.
    assert.deepEqual(recipients('devices/1/command/reboot'), ['node-1: exact'])
    assert.deepEqual(recipients('devices/2'), ['node-1: exact'])
    assert.deepEqual(recipients('devices/3/command'), ['node-2: exact'])
    assert.deepEqual(recipients('devices/5/command'), [])
    assert.deepEqual(world.uncaughtErrors, [])
  })
})
