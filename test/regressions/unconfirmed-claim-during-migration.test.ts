import assert from 'node:assert/strict'
import { until } from '../contract/harness.ts'
import { MigrationCluster, textsOf, type MigrationNode } from '../support/migration-cluster.ts'

describe('A frozen session whose owner missed the result of claiming it again', function () {
  this.timeout(30_000)
  let cluster: MigrationCluster
  let a: MigrationNode
  let b: MigrationNode
  let c: MigrationNode

  beforeEach(async () => {
    cluster = new MigrationCluster()
    ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
    const client = a.dial('x')
    await cluster.advance(20)
    client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }] })
    await cluster.advance(100)
    client.vanish()
    await cluster.advance(20)
    c.publish('t', 'queued')
    await cluster.advance(100)

    const token = cluster.tokenOf('x')
    const isFrozen = (): boolean => a.broker.sessions.departures.isLeaving('x', token)
    const elsewhere = b.dial('x')
    while (!isFrozen()) await cluster.advance(1)
    b.store.setContact('cut')
    elsewhere.vanish()
    await cluster.advance(20)
    a.store.setContact('mute') // the claim is applied, but its response is lost
    const back = a.dial('x')
    await until(cluster, 'the claim is applied', () => cluster.tokenOf('x').revision > token.revision)
    a.store.setContact('cut')
    back.vanish()
    await cluster.advance(20_000)
    assert.ok(isFrozen())
    b.store.setContact('open')
  })

  async function assertResumesOn(node: MigrationNode): Promise<void> {
    await cluster.advance(10_000)
    const client = node.dial('x')
    await cluster.advance(10_000)
    assert.equal(client.of('connack')[0]?.reasonCode, 0)
    assert.equal(client.of('connack')[0]?.sessionPresent, true)
    assert.deepEqual(textsOf(client), ['queued'])
  }

  it('can migrate once the store responds', async () => {
    a.store.setContact('open')
    await assertResumesOn(c)
  })

  it('can migrate although the claimant requested it again during the outage', async () => {
    b.dial('x')
    await cluster.advance(10_000)
    a.store.setContact('open')
    await assertResumesOn(c)
  })

  it('is not discarded by a restarted owner that has not adopted the claim’s token', async () => {
    await cluster.kill(a)
    a = await cluster.restart(a)
    await cluster.advance(10_000)
    assert.ok(a.broker.sessions.held.has('x'))
  })
})
