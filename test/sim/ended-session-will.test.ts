import assert from 'node:assert/strict'
import { Stage } from './support/queue-stage.ts'

describe('[MQTT-3.1.2-8] The delayed will of an offline client that connects to another node with Clean Start', function () {
  this.timeout(60_000)
  let stage: Stage

  beforeEach(async () => {
    stage = new Stage(1, 2)
    for (const node of stage.world.nodes) node.boot()
    await stage.pass(3)
    const watcher = stage.client('watcher')
    watcher.subscribe({ filter: 'w/+', qos: 1, barrier: 'all' })
    watcher.connect('node-1')
    const client = stage.clientWith({ clientId: 'x', willDelaySeconds: 600 })
    client.connect('node-0')
    await stage.pass(1)
    client.dropConnection(false)
    await stage.pass(1)
  })

  it('is published by its owner', async () => {
    stage.clientWith({ clientId: 'x', cleanStart: true }).connect('node-1')
    await stage.pass(1)
    assert.equal(stage.got('watcher').length, 1)
  })

  for (const pauseSeconds of [0, 30]) {
    it(`is published once if its owner was considered dead and returns ${pauseSeconds} s later`, async () => {
      const owner = stage.world.node('node-0')
      const client = stage.clientWith({ clientId: 'x', cleanStart: true, home: 'node-1' })
      owner.stop()
      await stage.pass(10)
      client.connect()
      for (let step = 0; step < 300 && !client.isConnected; step++) await stage.pass(0.1)
      assert.equal(client.isConnected, true)
      await stage.pass(pauseSeconds)
      owner.continue(false)
      await stage.pass(30)
      assert.equal(stage.got('watcher').length, 1)
    })
  }
})
