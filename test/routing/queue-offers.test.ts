import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { QoS } from '../../core/qos.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

describe('Messages addressed to a durable queue on another node', () => {
  let clock: VirtualClock
  let a: ForwardingNode
  let b: ForwardingNode
  let acceptance: CountedAcceptance & { refuse: () => void }
  let refusals: number

  beforeEach(async () => {
    clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    a = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    b = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 2 })
    refusals = 0
    acceptance = Object.assign(new CountedAcceptance(), { refuse: () => (refusals += 1) })
    a.know(b)
    b.know(a)
    await clock.advance(200)
  })

  const message = (number: number, qos: QoS = 1) => ({
    ...publication(`${number}`, qos),
    id: { incarnation: 1, number },
  })
  const offer = (number: number, qos?: QoS): void =>
    a.forwarder.forwardToGroup('b', message(number, qos), { group: '$queue/', filter: '' }, acceptance, 0)
  const cutLink = (): void => {
    a.transport.setMembers([])
    b.transport.setMembers([])
  }
  const restoreLink = async (): Promise<void> => {
    a.know(b)
    b.know(a)
    await clock.advance(3000)
    assert.deepEqual([acceptance.outstanding, a.kept, a.forwarder.peers.queues()[0]?.outboxBytes], [0, 0, 0])
  }

  for (const outage of ['is unreachable', 'goes offline'] as const) {
    const spool = async (): Promise<void> => {
      if (outage === 'goes offline') a.know()
      await clock.advance(1500)
      assert.equal(acceptance.outstanding, 0)
    }

    it(`stay ahead of later QoS 2 messages and ordinary forwards when that node ${outage}`, async () => {
      offer(1)
      offer(2, 2)
      offer(3)
      cutLink()
      a.forwarder.forward('b', message(4), acceptance)
      await spool()
      await restoreLink()
      assert.deepEqual(b.received, ['1', '2', '3', '4'])
    })

    it(`are stored in order by a full queue whose refusals were lost when that node ${outage}`, async () => {
      b.hasRoom = false
      const send = b.transport.send.bind(b.transport)
      b.transport.send = () => true
      offer(1)
      offer(2, 2)
      await clock.advance(50)
      assert.equal(b.forwarder.receiver.stats.refused, 2)
      offer(3)
      cutLink()
      b.transport.send = send
      await spool()
      a.forwarder.forward('b', message(4), acceptance)
      await restoreLink()
      assert.deepEqual([b.received, refusals], [['1', '2', '3', '4'], 0])
    })
  }

  it('are not refused once they are in the outbox, so that later messages cannot overtake them', async () => {
    b.hasRoom = false
    cutLink()
    a.know()
    offer(1)
    a.forwarder.forward('b', message(2), acceptance)
    await restoreLink()
    assert.deepEqual([b.received, b.forwarder.receiver.stats.refused], [['1', '2'], 0])
  })

  it('are not spooled after their publisher was told that the queue is full', async () => {
    b.isJournaling = b.isHeld = true // b commits nothing, so it accepts no message
    b.hasRoom = false
    a.forwarder.forward('b', message(1), acceptance)
    offer(2)
    await clock.advance(50)
    a.know()
    await clock.advance(10)
    assert.deepEqual([refusals, a.kept], [1, 1])
  })
})
