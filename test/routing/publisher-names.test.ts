import assert from 'node:assert/strict'
import { generate } from 'mqtt-packet'
import { frameKind, encodeText } from '../../routing/wire/forward-frames.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { Publication } from '../../core/publication.ts'
import type { QoS } from '../../core/qos.ts'
import { PlainPacketDecoder } from '../../src/mqtt/wire/plain-packet-decoder.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { ForwardingNode, publication } from './support/forwarding-node.ts'

describe('client ids of forwarded publications', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let a: ForwardingNode
  let b: ForwardingNode
  /** Number of PUBLISHER frames that `a` has sent. */
  let frameCount: number

  const forward = (publisher: string, qos: QoS): void =>
    a.forwarder.forward('b', { ...publication('x', qos), publisher }, undefined)
  const link = (): Promise<void> => {
    a.know(b)
    b.know(a)
    return clock.advance(200)
  }

  beforeEach(() => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    a = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    b = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 2 })
    frameCount = 0
    const send = a.transport.send.bind(a.transport)
    a.transport.send = (nodeId, channel, frame) => {
      if (frame[0] === frameKind.publisher) frameCount++
      return send(nodeId, channel, frame)
    }
  })

  it('arrive with QoS 0, QoS 1 and raw publications, and are sent only when they change', async () => {
    await link()
    a.forwarder.publishers.setEnabled(true)
    const bytes = generate({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })
    const plain = (publisher: string) =>
      new PlainPacketDecoder().read(bytes, 0, false, publisher) as Publication
    forward('ü', 1)
    forward('ü', 0)
    for (const publisher of ['ü', 'q']) a.forwarder.forward('b', plain(publisher), undefined)
    forward('', 1)
    await clock.advance(50)
    assert.deepEqual(b.publishers, ['ü', 'ü', 'ü', 'q', ''])
    assert.equal(frameCount, 3)
  })

  it('are sent only while they are enabled', async () => {
    await link()
    forward('before', 1)
    assert.equal(frameCount, 0)
    a.forwarder.publishers.setEnabled(true)
    forward('during', 1)
    a.forwarder.publishers.setEnabled(false)
    forward('after', 1)
    forward('later', 1)
    await clock.advance(50)
    assert.deepEqual(b.publishers, ['', 'during', '', ''])
    assert.equal(frameCount, 2)
  })

  it('are sent again on a new link, also for publications from the outbox', async () => {
    await link()
    a.forwarder.publishers.setEnabled(true)
    forward('p', 1)
    await clock.advance(50)
    await b.kill()
    forward('p', 1)
    forward('q', 1)
    await clock.advance(2000)
    assert.equal(a.kept, 2)
    b = new ForwardingNode({ network, clock, nodeId: 'b', incarnation: 3 })
    await link()
    assert.deepEqual(b.publishers, ['p', 'q'])
  })

  it('are rejected by the receiver if they are not UTF-8 or exceed 65,535 bytes', async () => {
    await link()
    for (const frame of [
      Uint8Array.of(frameKind.publisher, 0xff),
      encodeText(frameKind.publisher, 'x'.repeat(65_536)),
    ]) {
      assert.ok(a.transport.send('b', 'forward', frame))
      await clock.advance(5000)
    }
    assert.equal(b.forwarder.stats.rejected, 2)
  })
})
