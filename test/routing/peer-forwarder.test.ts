import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { headOfPackets } from '../../routing/wire/forward-frames.ts'
import type { Publication } from '../../core/publication.ts'
import { PlainPacketDecoder } from '../../src/mqtt/wire/plain-packet-decoder.ts'
import { limits } from '../../core/limits.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

const isFull = ({ forwarder }: ForwardingNode): boolean =>
  forwarder.peers.queues().some(queue => queue.isFull)

describe('PeerForwarder', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let a: ForwardingNode
  let b: ForwardingNode
  const node = (nodeId: string, incarnation: number): ForwardingNode =>
    new ForwardingNode({ network, clock, nodeId, incarnation })
  beforeEach(async () => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    a = node('a', 1)
    b = node('b', 2)
    a.know(b)
    b.know(a)
    await clock.advance(200)
  })

  it('delivers QoS 0 and 1 publications in order, and reports those of QoS 1 as accepted', async () => {
    const acceptance = new CountedAcceptance()
    for (let i = 0; i < 50; i++) a.forwarder.forward('b', publication(`${i}`, 1), acceptance)
    a.forwarder.forward('b', publication('zero', 0), undefined)
    assert.equal(acceptance.outstanding, 50)
    await clock.advance(50)
    assert.deepEqual(b.received, [...Array.from({ length: 50 }, (_, i) => `${i}`), 'zero'])
    assert.equal(acceptance.outstanding, 0)
  })

  it('keeps the order between QoS 0 packets that it forwards verbatim, in both MQTT versions, and publications that it re-encodes', async () => {
    const plain = (payload: string, version: 4 | 5): Publication => {
      const bytes = generate(
        { cmd: 'publish', topic: 't', payload, qos: 0, dup: false, retain: false },
        { protocolVersion: version },
      )
      const read = new PlainPacketDecoder().read(bytes, 0, version === 5)
      assert.ok(read)
      return read
    }
    for (let i = 0; i < 5; i++) {
      a.forwarder.forward('b', plain(`${i} of 4`, 4), undefined)
      a.forwarder.forward('b', publication(`${i} encoded`, 0), undefined)
      a.forwarder.forward('b', plain(`${i} of 5`, 5), undefined)
      a.forwarder.forward('b', publication(`${i} kept`, 1), undefined)
    }
    await clock.advance(50)
    const kinds = ['of 4', 'encoded', 'of 5', 'kept']
    assert.deepEqual(
      b.received,
      Array.from({ length: 20 }, (_, i) => `${Math.floor(i / 4)} ${kinds[i % 4]}`),
    )
    assert.equal(a.forwarder.stats.sent, 20)
    assert.equal(b.forwarder.receiver.stats.received, 20)
  })

  it('drops and counts a raw QoS 0 packet for a node without a link', async () => {
    a.transport.disconnect('b')
    const packet = generate({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })
    const read = new PlainPacketDecoder().read(packet, 0, false)
    assert.ok(read)
    a.forwarder.forward('b', read, undefined)
    assert.equal(a.forwarder.stats.dropped, 1)
    await clock.advance(500)
    assert.deepEqual(b.received, [])
  })

  it('closes the link on a raw packet with the RETAIN flag, after delivering the packets before it', async () => {
    const good = generate({ cmd: 'publish', topic: 't', payload: 'good', qos: 0, dup: false, retain: false })
    const bad = generate({ cmd: 'publish', topic: 't', payload: 'bad', qos: 0, dup: false, retain: true })
    a.transport.sendPiece(
      'b',
      'forward',
      headOfPackets(false),
      Buffer.concat([good, bad]),
      0,
      good.length + bad.length,
    )
    await clock.advance(10)
    assert.deepEqual(b.received, ['good'])
    assert.equal(b.forwarder.stats.rejected, 1)
    assert.ok(!b.transport.isUp('a'))
  })

  it('resumes forwarding after the receiver briefly saw an earlier incarnation of the sender, as after a coordination store restore', async () => {
    const acceptance = new CountedAcceptance()
    a.forwarder.forward('b', publication('before', 1), acceptance)
    await clock.advance(50)
    b.forwarder.setMembers([{ ...a.address, incarnation: 0 }])
    b.transport.setMembers([{ ...a.address, incarnation: 0 }])
    a.forwarder.forward('b', publication('meanwhile', 1), acceptance)
    await clock.advance(200)
    b.know(a)
    await clock.advance(5000)
    a.forwarder.forward('b', publication('after', 1), acceptance)
    await clock.advance(50)
    assert.deepEqual(b.received, ['before', 'meanwhile', 'after'])
    assert.equal(acceptance.outstanding, 0)
  })

  it('accepts a publication only after the receiving journal has committed', async () => {
    b.isJournaling = b.isHeld = true
    const acceptance = new CountedAcceptance()
    a.forwarder.forward('b', publication('x', 1), acceptance)
    await clock.advance(50)
    assert.deepEqual(b.received, ['x'])
    assert.equal(acceptance.outstanding, 1)
    b.commit()
    await clock.advance(50)
    assert.equal(acceptance.outstanding, 0)
  })

  for (const how of ['directly', 'through the outbox'] as const) {
    it(`holds a QoS 2 publication and later QoS 1 publications until the sender's journal commits, when sending ${how}`, async () => {
      a.isHeld = true
      if (how !== 'directly') {
        a.transport.disconnect('b')
        a.know()
      }
      const held = new CountedAcceptance()
      held.sendAfter = Infinity
      a.writer.atomically(() => {
        a.forwarder.forward('b', publication('held', 2), held)
        a.writer.put('receipt', Uint8Array.of(1))
      })
      held.sendAfter = a.writer.appended
      a.forwarder.forward('b', publication('behind', 1), undefined)
      a.forwarder.forward('b', publication('beside', 0), undefined)
      a.know(b)
      await clock.advance(500)
      const early = b.received.splice(0)
      a.commit()
      await clock.advance(50)
      assert.deepEqual(early, how === 'directly' ? ['beside'] : [])
      assert.deepEqual(b.received, ['held', 'behind'])
      assert.equal(held.outstanding, 0)
    })
  }

  it('retransmits unaccepted publications after a link loss, and the receiver delivers each once', async () => {
    b.isJournaling = b.isHeld = true
    const acceptance = new CountedAcceptance()
    a.forwarder.forward('b', publication('1', 1), acceptance)
    a.forwarder.forward('b', publication('2', 1), acceptance)
    await clock.advance(50)
    a.transport.disconnect('b')
    a.forwarder.forward('b', publication('3', 1), acceptance)
    a.forwarder.forward('b', publication('lost', 0), undefined)
    await clock.advance(500)
    b.commit()
    await clock.advance(50)
    assert.deepEqual(b.received, ['1', '2', '3'])
    assert.equal(acceptance.outstanding, 0)
    assert.equal(a.forwarder.stats.dropped, 1)
  })

  it('sends a restarted receiver everything that its previous incarnation did not accept', async () => {
    b.isJournaling = b.isHeld = true
    const acceptance = new CountedAcceptance()
    a.forwarder.forward('b', publication('1', 1), acceptance)
    await clock.advance(50)
    await b.transport.close()
    await clock.advance(50)
    a.forwarder.forward('b', publication('2', 1), acceptance)
    const reborn = node('b', 3)
    a.know(reborn)
    reborn.know(a)
    await clock.advance(500)
    assert.deepEqual(reborn.received, ['1', '2'])
    assert.equal(acceptance.outstanding, 0)
  })

  it('delivers the publications of a restarted sender, whose sequence starts over', async () => {
    a.forwarder.forward('b', publication('before', 1), undefined)
    await clock.advance(50)
    await a.transport.close()
    const reborn = node('a', 3)
    reborn.know(b)
    b.know(reborn)
    await clock.advance(500)
    reborn.forwarder.forward('b', publication('after', 1), undefined)
    await clock.advance(50)
    assert.deepEqual(b.received, ['before', 'after'])
  })

  it('reports a full queue when a peer falls behind, and notifies when it has space again', async () => {
    b.isJournaling = b.isHeld = true
    let woken = 0
    a.forwarder.onWritable(() => woken++)
    for (let i = 0; i < limits.forwardUnacceptedMax; i++)
      a.forwarder.forward('b', publication('x', 1), undefined)
    assert.ok(isFull(a))
    await clock.advance(50)
    assert.ok(isFull(a))
    assert.equal(woken, 0)
    b.commit()
    await clock.advance(50)
    assert.ok(!isFull(a))
    assert.equal(woken, 1)
  })

  it('does not deliver a publication that expired while the link was down', async () => {
    a.transport.disconnect('b')
    const acceptance = new CountedAcceptance()
    a.forwarder.forward('b', publication('late', 1, clock.wallNow() + 1), acceptance)
    a.forwarder.forward('b', publication('fresh', 1, clock.wallNow() + 60_000), acceptance)
    await clock.advance(500)
    assert.deepEqual(b.received, ['fresh'])
    assert.equal(acceptance.outstanding, 0)
  })

  it('rejects a malformed frame or an acceptance of a message that was never sent, and has a link to that peer afterwards', async () => {
    for (const frame of [[9], [4, 0, 0], [1, 0, 0], [5, 5], [2, 0, 0, 0, 0, 0, 0, 0, 99]]) {
      const rejected = a.forwarder.stats.rejected
      b.transport.send('a', 'forward', Uint8Array.from(frame))
      await clock.advance(500)
      assert.equal(a.forwarder.stats.rejected, rejected + 1)
    }
    assert.ok(a.transport.isUp('b'), 'it is linked again afterwards')
  })
})
