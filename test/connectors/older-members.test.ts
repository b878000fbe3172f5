import assert from 'node:assert/strict'
import { connectorQueue } from '../../core/queues/connector-queue.ts'
import type { QueueOptions } from '../../core/ports/queues.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { ConnectorStage, out } from './connector-stage.ts'

describe('A connector that version 0.5.0 cannot run', function () {
  this.timeout(60_000)

  it('is refused until every member is upgraded', async () => {
    const stage = await new ConnectorStage(2).start()
    const { nodeId, broker } = stage.world.nodes[1]!
    const sink = { name: 'alarms', type: 'http', format: 'message' }
    broker?.coordinator.presence.describe({ protocolLevel: 2 })
    await stage.pass(1)
    assert.deepEqual(await stage.apply(sink), {
      refusal: 'conflict',
      message: `${nodeId} runs an older version, which cannot run this connector; upgrade every node first`,
    })
    assert.equal(await stage.apply({ name: 'other' }), 'created')
    broker?.coordinator.presence.describe({ protocolLevel: 3 })
    await stage.pass(1)
    assert.equal(await stage.apply(sink), 'created')
  })

  it('is created from the configuration only when every member is upgraded', async () => {
    const queues: QueueOptions[] = []
    const world = await ClusterWorld.start(1, { nodes: 2, queues })
    const [older, restarted] = [world.node('node-0'), world.node('node-1')]
    const declared = () => restarted.broker?.features.queues.declared().map(({ name }) => name)
    older.broker?.coordinator.presence.describe({ protocolLevel: 2 })
    restarted.crash('to change its configuration')
    const sink = { ...out, name: 'alarms', type: 'http', format: 'message' }
    queues.push(connectorQueue(sink), connectorQueue(out))
    restarted.boot()
    await world.clock.advance(20_000)
    assert.deepEqual(declared(), ['out'])
    assert.equal(world.trace.lines.filter(line => line.includes('node-0 runs an older version')).length, 1)
    older.broker?.coordinator.presence.describe({ protocolLevel: 3 })
    await world.clock.advance(2000)
    assert.deepEqual(declared(), ['alarms', 'out'])
  })
})
