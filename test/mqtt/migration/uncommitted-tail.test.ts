import assert from 'node:assert/strict'
import { MigrationCluster, textsOf, type MigrationNode } from '../../support/migration-cluster.ts'

describe('A migration tail whose last frame the new owner cannot commit', () => {
  it('stays on the old owner, and is delivered after the new owner restarts', async () => {
    const cluster = new MigrationCluster()
    const [a, b] = (await cluster.start(['a', 'b'])) as [MigrationNode, MigrationNode]
    const client = a.dial('x')
    await cluster.advance(20)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }] })
    await cluster.advance(100)
    client.vanish()

    // Just before the last frame, the disk of b fails, and a message reaches only the old owner.
    const { departures } = a.broker.sessions
    const withdraw = departures.withdraw.bind(departures)
    let committed = b.disk
    let outcome = { isAccepted: false }
    departures.withdraw = (clientId, flushedAtMs, done) => {
      committed = new Map(b.disk)
      b.broker.sessions.tails.whenStored = () => {}
      b.announced.clear()
      outcome = a.publish('t', 'last')
      withdraw(clientId, flushedAtMs, done)
    }
    b.dial('x')
    await cluster.advance(5000)
    assert.ok(outcome.isAccepted)

    await cluster.kill(b)
    b.disk = committed
    const again = cluster.acknowledging((await cluster.restart(b)).dial('x'))
    await cluster.advance(5000)
    assert.deepEqual(textsOf(again), ['last'])
    assert.equal(a.broker.sessions.held.has('x'), false)
  })
})
