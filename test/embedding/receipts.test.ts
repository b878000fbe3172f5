import assert from 'node:assert/strict'
import type { NodeEvent } from '../../src/grapevine.ts'
import { eventually, until } from '../support/polling.ts'
import { RealMesh, strictBarrier } from '../support/real-mesh.ts'

describe('receipts for node.on()', function () {
  this.timeout(60_000)
  let mesh: RealMesh

  before(async () => {
    const queues = { sessionMessagesMax: 2, sessionDrop: 'oldest' }
    mesh = await RealMesh.start({
      store: 'shared',
      nodeIds: ['node-0', 'node-1'],
      config: { ...strictBarrier, queues },
    })
  })
  after(() => mesh.close())

  it('are selected by topic, name a publisher on a node without a listener, and end with off()', async () => {
    const events: NodeEvent<'message.acknowledged'>[] = []
    const listener = (event: NodeEvent<'message.acknowledged'>) => events.push(event)
    mesh.node(0).on('message.acknowledged', listener, { topics: ['cmd/+'] })
    await (await mesh.connect(0, 'device')).subscribeAsync(['cmd/#', 'news'], { qos: 1 })
    const backend = await mesh.connect(1, 'backend')
    // The other node learns of the listener a moment later.
    await until(async () => {
      for (const topic of ['news', 'cmd/open']) await backend.publishAsync(topic, 'x', { qos: 1 })
      return events.at(-1)?.publisher === 'backend'
    })
    assert.deepEqual(
      new Set(events.map(({ topic, subscriber }) => `${subscriber} ${topic}`)),
      new Set(['device cmd/open']),
    )

    const { length } = events
    const last = Promise.withResolvers()
    mesh
      .node(0)
      .off('message.acknowledged', listener)
      .on('message.acknowledged', last.resolve, { topics: ['cmd/last'] })
    await backend.publishAsync('cmd/last', 'x', { qos: 1 })
    await last.promise
    assert.equal(events.length, length)
  })

  it('name the oldest messages, which a full session drops from disk', async () => {
    const events: NodeEvent<'message.dropped'>[] = []
    mesh.node(0).on('message.dropped', event => events.push(event), { topics: ['full/#'] })
    const device = await mesh.connect(0, 'offline', {
      clean: false,
      properties: { sessionExpiryInterval: 600 },
    })
    await device.subscribeAsync('full/#', { qos: 1 })
    await device.endAsync()
    const backend = await mesh.connect(0, 'sender')
    const topics = Array.from({ length: 20 }, (_, index) => `full/${index}`)
    await Promise.all(topics.map(topic => backend.publishAsync(topic, 'x', { qos: 1 })))
    await eventually(() => assert.equal(events.length, 18))
    assert.deepEqual(
      events.map(({ topic, reason, publisher }) => `${topic} ${reason} ${publisher}`).sort(),
      topics
        .slice(0, 18)
        .map(topic => `${topic} full sender`)
        .sort(),
    )
  })

  it('refuse invalid topics', () => {
    for (const topics of [[], ['a/#/b'], [7], 'a/b'] as string[][])
      assert.throws(() => mesh.node(0).on('message.dropped', () => undefined, { topics }), /topic filters/)
    assert.throws(() => mesh.node(0).on('node.left', () => undefined, { topics: ['#'] }), /no topic/)
  })
})
