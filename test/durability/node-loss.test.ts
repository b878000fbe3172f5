import assert from 'node:assert/strict'
import { change } from '../directory/support.ts'
import { until } from '../support/polling.ts'
import { nodeLossCluster, connected } from './node-loss-cluster.ts'

const nodeIds = ['a', 'b', 'c'] as const
const MESSAGES = 200

describe('A broker that is permanently lost with its disk', function () {
  this.timeout(120_000)
  const { brokers, boot, loseNode, connect } = nodeLossCluster()

  it('fails over its sessions with every acknowledged message and server-side subscription', async () => {
    // Only the lost node has the entry, so that no other can add the subscription again.
    const autoSubscribe = [{ filter: 'automatic/${clientid}' }]
    await Promise.all(nodeIds.map(id => boot(id, id === 'a' ? { autoSubscribe } : {})))
    const subscriber = connect('a', { clientId: 'keeps', clean: true })
    await connected(subscriber)
    await subscriber.subscribeAsync('t/#', { qos: 1 })
    await until(async () => (await brokers.get('a')?.metric('grapevine_replica_in_sync')) === 1)
    await subscriber.endAsync()
    const publisher = connect('b', { clientId: 'sends', clean: true })
    await connected(publisher)
    await Promise.all(
      Array.from({ length: MESSAGES }, (_, i) => publisher.publishAsync('t/x', String(i), { qos: 1 })),
    )
    await change(brokers.get('b')!, 'POST', 'session/subscriptions', { clientId: 'keeps', filter: 'added' })
    await loseNode('a')
    const again = connect('c', { clientId: 'keeps', clean: false })
    const got = new Set<string>()
    again.on('message', (_topic, payload) => got.add(payload.toString()))
    const { sessionPresent } = await connected(again)
    assert.equal(sessionPresent, true)
    for (const topic of ['automatic/keeps', 'added']) await publisher.publishAsync(topic, topic, { qos: 1 })
    while (got.size < MESSAGES + 2) await new Promise<void>(resolve => again.once('message', () => resolve()))
    await boot('a')
    assert.ok(brokers.get('a')?.isRunning)
  })

  it('fails over to another zone if its zone is lost right after a SUBACK, when sessions.inSyncReplicasMin is 2', async () => {
    // A second replica would be in the node's own zone, and could be the only one in sync.
    const start = (id: string, zone: string): Promise<void> =>
      boot(id, { zone, replicationFactor: 2, inSyncReplicasMin: 2 })
    await start('c', 'west')
    await Promise.all([start('a', 'east'), start('b', 'east')])
    const client = connect('a', { clientId: 'keeps', clean: true })
    await connected(client)
    await client.subscribeAsync('t/#', { qos: 1 })
    await Promise.all(['a', 'b'].map(loseNode))
    client.end(true)
    await start('d', 'west')
    const { sessionPresent } = await connected(connect('c', { clientId: 'keeps', clean: false }))
    assert.equal(sessionPresent, true)
  })
})
