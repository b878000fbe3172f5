import assert from 'node:assert/strict'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { until } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

describe('two nodes on one machine and a third on another', () => {
  let mesh: RealMesh

  beforeEach(async () => {
    mesh = await RealMesh.start({ store: 'shared', siblings: ['node-0', 'node-1'], config: strictBarrier })
  })

  afterEach(() => mesh.close())

  it('propagate each subscription to all nodes before its SUBACK with barrier "all", without having to fetch lost changes', async () => {
    const received: string[] = []
    const clients = await Promise.all(mesh.nodes.map((_, i) => mesh.connect(i, `client-${i}`)))
    for (const [i, client] of clients.entries())
      client.on('message', (topic, payload) => received.push(`${topic} at ${i} from ${payload.toString()}`))
    const expected: string[] = []
    for (let round = 0; round < 10; round++) {
      for (const [at, subscriber] of clients.entries()) {
        const topic = `${at}/${round}`
        await subscriber.subscribeAsync(topic, { qos: 1 })
        for (const [from, publisher] of clients.entries()) {
          await publisher.publishAsync(topic, `${from}`, { qos: 1 })
          expected.push(`${topic} at ${at} from ${from}`)
        }
      }
    }
    await until(() => received.length >= expected.length)
    assert.deepEqual(received.toSorted(), expected.toSorted())
    for (const node of mesh.nodes) assert.equal(figure(node, 'gossip_repairs'), 0)
  })
})

function figure(node: GrapevineNode, name: string): number {
  const metric = node.metrics().find(candidate => candidate.name === `${name}_total`)
  return metric?.type === 'counter' ? metric.read() : assert.fail(`there is no ${name}`)
}
