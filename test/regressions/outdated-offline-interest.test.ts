import assert from 'node:assert/strict'
import type { NodeId } from '../../core/ids.ts'
import { repairFrames } from '../../gossip/repair-frames.ts'
import { encodeAbout, encodeDigest } from '../../gossip/wire/interest-frame-codec.ts'
import { InterestWorld, type InterestNode } from '../gossip/interest-harness.ts'

const OFFLINE: NodeId = 'node-c'
const summary = {
  incarnation: 7,
  sequence: 0,
  generation: 1,
  bits: 15,
  exactCount: 0,
  exactChecksum: 0,
  patternCount: 0,
  patternChecksum: 0,
}

describe("A pull of an offline node's interest", () => {
  let world: InterestWorld
  let peer: InterestNode
  let puller: InterestNode

  function setLastIncarnation(incarnation: number): void {
    puller.exchange.offline.setGone(
      new Map([[OFFLINE, { incarnation, rejoinSequence: undefined }]]),
      () => false,
    )
  }

  async function respond(): Promise<void> {
    const segments = [{ index: 0, words: new Uint32Array(1024) }]
    for (const frame of repairFrames({ summary, segments, patterns: [] }))
      assert.ok(peer.transport.send('node-b', 'interest', encodeAbout(OFFLINE, frame)))
    await world.advance(10)
    assert.equal(puller.exchange.stats.rejected, 0)
  }

  beforeEach(async () => {
    world = new InterestWorld()
    peer = world.join('node-a', 3)
    puller = world.join('node-b', 4)
    await world.advance(100)
    puller.index.node(OFFLINE)
    setLastIncarnation(summary.incarnation)
    assert.ok(peer.transport.send('node-b', 'interest', encodeAbout(OFFLINE, encodeDigest(summary))))
    await world.advance(10)
  })

  it('completes if the node is still offline in the same incarnation', async () => {
    setLastIncarnation(summary.incarnation)
    await respond()

    assert.equal(puller.exchange.offline.stats.taken, 1)
    assert.deepEqual(puller.index.match('some/topic'), [])
  })

  it('is abandoned if the node is retired before the response arrives', async () => {
    puller.index.clear(OFFLINE)
    puller.exchange.offline.setGone(new Map(), () => false)
    await respond()

    assert.ok(puller.exchange.offline.isEmpty)
    assert.equal(puller.index.has(OFFLINE), false)
  })

  it('leaves the node matching every topic if a later incarnation has become known meanwhile', async () => {
    setLastIncarnation(summary.incarnation + 1)
    await respond()

    assert.deepEqual(puller.index.match('some/topic'), [OFFLINE])
    assert.ok(puller.exchange.offline.isEmpty)
  })
})
