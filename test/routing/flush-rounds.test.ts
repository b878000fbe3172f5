import assert from 'node:assert/strict'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { frameKind } from '../../routing/wire/forward-frames.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CountedAcceptance, ForwardingNode, publication } from './support/forwarding-node.ts'

describe('FlushRounds, which waits until peers have delivered what they had queued for this node', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let a: ForwardingNode
  let b: ForwardingNode
  let c: ForwardingNode

  const node = (nodeId: string, incarnation: number, disk = new Map<string, Uint8Array>()): ForwardingNode =>
    new ForwardingNode({ network, clock, nodeId, incarnation, disk, options: { acceptTimeoutMs: 300 } })

  beforeEach(async () => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    a = node('a', 1)
    b = node('b', 2)
    c = node('c', 3)
    a.know(b, c)
    b.know(a, c)
    c.know(a, b)
    await clock.advance(200)
  })

  /** Starts a flush on `a`. `heard` collects, for each callback, the nodes that have not responded yet. */
  function asked(): { heard: (readonly string[])[]; readonly isDone: boolean } {
    const heard: (readonly string[])[] = []
    a.forwarder.whenFlushed(unflushed => void heard.push([...unflushed]))
    assert.equal(heard.length, 0, 'called back inside the call')
    return {
      heard,
      get isDone() {
        return heard.at(-1)?.length === 0
      },
    }
  }

  const sent = (from: ForwardingNode, text: string): void =>
    from.forwarder.forward('a', publication(text, 1), new CountedAcceptance())

  it('waits for the messages that peers had queued, but not for later ones', async () => {
    a.isJournaling = a.isHeld = true
    sent(b, '1')
    await clock.advance(20)
    const first = asked()
    await clock.advance(100)
    sent(b, '2')
    assert.deepEqual([a.received, first.isDone], [['1'], false])
    a.commit()
    await clock.advance(20)
    assert.equal(first.isDone, true)
    const second = asked()
    await clock.advance(100)
    assert.deepEqual([a.received, second.isDone], [['1', '2'], false])
    a.commit()
    await clock.advance(20)
    assert.equal(second.isDone, true)
  })

  it('batches 80 flushes within 40 ms into at most 12 FLUSH frames to its two peers', async () => {
    let asks = 0
    const send = a.transport.send.bind(a.transport)
    a.transport.send = (nodeId, channel, frame) => {
      if (frame[0] === frameKind.flush) asks++
      return send(nodeId, channel, frame)
    }
    const outcomes = []
    for (let ms = 0; ms < 40; ms++) {
      outcomes.push(asked(), asked())
      await clock.advance(1)
    }
    await clock.advance(100)
    assert(outcomes.every(({ isDone }) => isDone))
    assert(asks <= 2 * 6, `${asks} questions`)
  })

  it('waits until a peer’s outbox has been delivered, even across a link failure', async () => {
    a.isJournaling = a.isHeld = true
    sent(c, '1')
    await clock.advance(400)
    sent(c, '2')
    const outcome = asked()
    await clock.advance(20)
    a.transport.disconnect('c')
    await clock.advance(500)
    assert.deepEqual([c.kept, outcome.isDone], [2, false])
    a.commit()
    await clock.advance(50)
    a.commit()
    await clock.advance(50)
    assert.deepEqual([a.received, c.kept, outcome.isDone], [['1', '2'], 0, true])
  })

  it('waits for an offline node until it returns and has sent its outbox', async () => {
    a.isJournaling = a.isHeld = true
    sent(c, '1')
    await clock.advance(400)
    await c.kill()
    a.know(b)
    const outcome = asked()
    await clock.advance(10_000)
    assert.deepEqual(outcome.heard, [['c']])
    a.isHeld = false
    a.commit()
    const again = node('c', 4, c.disk)
    await again.forwarder.peers.restore()
    a.know(b, again)
    again.know(a, b)
    await clock.advance(500)
    assert.deepEqual([a.received.at(-1), again.kept, outcome.heard], ['1', 0, [['c'], []]])
  })

  it('stops waiting for a forgotten node', async () => {
    await c.kill()
    a.know(b)
    const outcome = asked()
    await clock.advance(1000)
    assert.deepEqual(outcome.heard, [['c']])
    a.forwarder.peers.forget('c')
    await clock.advance(1)
    assert.deepEqual(outcome.heard, [['c'], []])
  })

  it('reports the remaining offline nodes each time one of them responds', async () => {
    await b.kill()
    await c.kill()
    a.know()
    const outcome = asked()
    await clock.advance(100)
    assert.deepEqual(outcome.heard, [['b', 'c']])
    const again = node('c', 4, c.disk)
    await again.forwarder.peers.restore()
    a.know(again)
    again.know(a)
    await clock.advance(500)
    assert.deepEqual(outcome.heard, [['b', 'c'], ['b']])
  })

  it('completes a steady stream of requests in few rounds, and a later request without delay', async () => {
    const completedAtMs: number[] = []
    for (let request = 0; request < 500; request++) {
      a.forwarder.whenFlushed(() => void completedAtMs.push(clock.now()))
      await clock.advance(2)
    }
    await clock.advance(250)
    assert.equal(completedAtMs.length, 500)
    assert.ok(new Set(completedAtMs).size < 20)
    const later = asked()
    await clock.advance(15)
    assert.equal(later.isDone, true)
  })

  it('does not pause longer between rounds for the members that have left', async () => {
    const departed = Array.from({ length: 30 }, (_, index) => node(`scaled-${index}`, 10 + index))
    a.know(b, c, ...departed)
    a.know(b, c)
    for (let index = 0; index < departed.length; index++) a.forwarder.peers.forget(`scaled-${index}`)
    asked()
    await clock.advance(1)
    const second = asked()
    await clock.advance(30)
    assert.equal(second.isDone, true)
  })

  it('completes without waiting in a single-node cluster', async () => {
    const alone = node('alone', 9)
    alone.know()
    let isDone = false
    alone.forwarder.whenFlushed(() => (isDone = true))
    await clock.advance(1)
    assert.equal(isDone, true)
  })

  it('closes the link of a peer that sends an unsolicited FLUSHED', async () => {
    let isUp = true
    a.transport.addPeerListener({ onPeerUp() {}, onPeerDown: () => (isUp = false) })
    b.transport.send('a', 'forward', Uint8Array.of(10, 0, 0, 0, 0, 0, 0, 0, 1))
    await clock.advance(10)
    assert.equal(isUp, false)
  })
})
