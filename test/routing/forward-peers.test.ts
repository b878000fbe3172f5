import assert from 'node:assert/strict'
import { idOf } from '../../routing/wire/forward-codec.ts'
import { limits } from '../../core/limits.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

describe('ForwardPeers', () => {
  let clock: VirtualClock
  let a: ForwardingNode
  let b: ForwardingNode
  beforeEach(async () => {
    clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    a = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    b = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 2 })
    a.know(b)
    b.know(a)
    await clock.advance(200)
  })

  it('spools for an offline node and continues the sequence when the same incarnation returns', async () => {
    const acceptance = new CountedAcceptance()
    a.forwarder.forward('b', publication('1', 1), acceptance)
    await clock.advance(50)
    a.transport.disconnect('b')
    a.forwarder.forward('b', publication('2', 1), acceptance)
    a.know()
    assert.equal(acceptance.outstanding, 0)
    await clock.advance(1)
    assert.ok(a.store.committed >= acceptance.storeSequence)
    assert.equal(a.kept, 1)
    a.forwarder.forward('b', publication('3', 1), acceptance)
    a.know(b)
    await clock.advance(500)
    a.forwarder.forward('b', publication('4', 1), acceptance)
    await clock.advance(50)
    assert.deepEqual(b.received, ['1', '2', '3', '4'])
    assert.equal(acceptance.outstanding, 0)
    assert.equal(a.kept, 0)
  })

  it('continues the sequence if a removed incarnation returns, as it can in a restored store', async () => {
    a.forwarder.forward('b', publication('1', 1), undefined)
    await clock.advance(50)
    a.know()
    a.forwarder.peers.forget('b')
    a.forwarder.peers.remove('b')
    assert.equal(a.forwarder.peers.byId.size, 0)
    await clock.advance(50)
    a.know(b)
    await clock.advance(500)
    a.forwarder.forward('b', publication('2', 1), undefined)
    await clock.advance(50)
    assert.deepEqual(b.received, ['1', '2'])
  })

  it('does not spool for a node that announced with a FORGET frame that it leaves without sessions', async () => {
    const acceptance = new CountedAcceptance()
    b.forwarder.announceLeave()
    await clock.advance(10)
    a.transport.disconnect('b')
    a.forwarder.forward('b', publication('1', 1), acceptance)
    a.know()
    a.forwarder.forward('b', publication('2', 1), acceptance)
    assert.equal(acceptance.outstanding, 0)
    assert.equal(a.forwarder.stats.abandoned, 0, 'no session needed the message')
    assert.deepEqual(a.forwarder.peers.offlineNodes, [])
    await clock.advance(10)
    assert.equal(a.kept, 0)
  })

  it('redispatches the unaccepted shared-subscription messages sent to a node that leaves without sessions (FORGET)', async () => {
    const acceptance = new CountedAcceptance()
    const returned: string[] = []
    a.forwarder.onUndelivered((nodeId, { payload }, { group }) => {
      assert.deepEqual([nodeId, group, a.forwarder.members], ['b', 'g', []])
      returned.push(String(payload))
    })
    for (const qos of [1, 2] as const)
      a.forwarder.forwardToGroup('b', publication(`${qos}`, qos), { group: 'g', filter: 't' }, acceptance, 0)
    a.forwarder.forward('b', publication('for nobody', 1), acceptance)
    b.forwarder.announceLeave()
    b.forwarder.stop()
    await clock.advance(50)
    a.know()
    assert.deepEqual(returned, ['1', '2'])
    assert.equal(acceptance.outstanding, 0)
    assert.equal(a.forwarder.stats.abandoned, 0, 'no session needed the third message')
  })

  it('counts messages addressed to a durable queue on an offline node as pending forwards of their publisher, but not shared-subscription messages', async () => {
    const forward = (number: number, group: string, filter: string): void => {
      const message = { ...publication(`${number}`, 1), id: { incarnation: 1, number } }
      a.forwarder.forwardToGroup('b', message, { group, filter }, new CountedAcceptance(), 0)
    }
    a.transport.disconnect('b')
    forward(1, '$queue/', '') // still in memory when the node goes offline
    a.know()
    forward(2, '$queue/', '')
    forward(3, 'g', 't')
    await clock.advance(1)
    const reading = a.forwarder.pendingForwardsOf('p')
    await clock.advance(1)
    assert.deepEqual(
      (await reading)?.map(({ frame }) => idOf(frame)?.number),
      [1, 2],
    )
  })

  it('counts and logs the discarded messages addressed to a durable queue on a forgotten node', async () => {
    a.know()
    a.forwarder.forwardToGroup('b', publication('1', 1), { group: '$queue/', filter: '' }, undefined, 0)
    await clock.advance(10)
    assert.equal(a.kept, 1)
    a.forwarder.peers.forget('b')
    await clock.advance(10)
    assert.deepEqual([a.kept, a.forwarder.stats.abandoned], [0, 1])
    assert.deepEqual(a.logged.at(-1)?.fields, { event: 'outbox.discarded', nodeId: 'b', count: 1 })
  })

  it('does not redispatch a refused message a second time when the refusing node leaves [MQTT-4.8.2-5]', async () => {
    const returned: string[] = []
    a.forwarder.onUndelivered((_, { payload }) => void returned.push(String(payload)))
    b.isJournaling = b.isHeld = true // b commits nothing, so it accepts no message
    a.forwarder.forward('b', publication('kept back', 1), undefined)
    a.forwarder.forwardToGroup('b', publication('2', 2), { group: 'g', filter: 't' }, undefined, 0)
    await clock.advance(50)
    assert.deepEqual(returned, ['2'])
    b.forwarder.announceLeave()
    b.forwarder.stop()
    await clock.advance(10)
    a.know()
    assert.deepEqual(returned, ['2'])
  })

  it('redispatches shared-subscription messages for a leaving node even if they are already in its outbox', async () => {
    const returned: string[] = []
    a.forwarder.onUndelivered((_, { payload }) => void returned.push(String(payload)))
    b.forwarder.announceLeave()
    b.forwarder.stop()
    await clock.advance(10)
    for (const text of ['1', '2', '3'])
      a.forwarder.forwardToGroup('b', publication(text, 1), { group: 'g', filter: 't' }, undefined, 0)
    await clock.advance(1500)
    assert.equal(a.forwarder.peers.queues()[0]?.outboxMessages, 3)
    a.know()
    assert.deepEqual(returned, ['1', '2', '3'])
    await clock.advance(10)
    assert.equal(a.kept, 0)
  })

  it('evicts the longest-offline node with an empty outbox, never one with messages, when too many are offline', () => {
    const { peers, stats } = a.forwarder
    a.know()
    a.forwarder.forward('b', publication('acknowledged', 1), undefined)
    for (let i = 1; i < limits.offlineNodesMax; i++) assert.ok(peers.expectBack(`n${i}`))
    assert.ok(peers.offlineNodes.includes('n1'))
    assert.ok(peers.expectBack('one more'))
    assert.ok(peers.offlineNodes.includes('b'))
    assert.ok(!peers.offlineNodes.includes('n1'))
    assert.equal(peers.offlineNodes.length, limits.offlineNodesMax)
    assert.equal(stats.abandoned, 0)
  })
})
