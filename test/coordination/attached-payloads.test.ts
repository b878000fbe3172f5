import assert from 'node:assert/strict'
import { AttachedPayloads } from '../../coordination/transfer/attached-payloads.ts'
import type { PeerListener } from '../../core/ports/peer-transport.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'

const IMAGE = Buffer.alloc(1024 * 1024, 'image')
const PEER = { nodeId: 'peer', incarnation: 1, peerId: '', addresses: [] }

/** One `AttachedPayloads` that receives its own frames. */
class Loopback {
  readonly clock = new VirtualClock()
  readonly attached: AttachedPayloads
  listener: PeerListener | undefined
  isFull = false
  lastFrame: Uint8Array = new Uint8Array()
  #received: Uint8Array[] | undefined

  constructor() {
    const transport = { addPeerListener: (listener: PeerListener) => void (this.listener = listener) }
    this.attached = new AttachedPayloads(transport, this.clock, (nodeId, frame) => {
      if (this.isFull) return false
      this.lastFrame = frame.subarray(1)
      this.#received = this.attached.receive(nodeId, this.lastFrame)?.payloads
      return true
    })
  }

  send(payload = IMAGE): 'refused' | 'bytes' | 'id' {
    if (!this.attached.send(PEER.nodeId, Uint8Array.of(1), [payload])) return 'refused'
    assert.deepEqual(this.#received, [payload])
    return this.lastFrame.length > payload.length ? 'bytes' : 'id'
  }
}

describe('AttachedPayloads', () => {
  it('sends the bytes again after a refused frame, and on a new link', () => {
    const link = new Loopback()
    link.isFull = true
    assert.equal(link.send(), 'refused')
    link.isFull = false
    assert.deepEqual([link.send(), link.send()], ['bytes', 'id'])
    link.listener?.onPeerDown(PEER, 0)
    assert.deepEqual([link.send(), link.send()], ['bytes', 'id'])
  })

  it('makes the receiver forget its payloads, also if the link was full at first', async () => {
    const link = new Loopback()
    assert.deepEqual([link.send(), link.send()], ['bytes', 'id'])
    const reference = link.lastFrame
    link.isFull = true
    await link.clock.advance(6000)
    link.isFull = false
    await link.clock.advance(6000)
    assert.equal(link.attached.receive(PEER.nodeId, reference), undefined)
    assert.equal(link.send(), 'bytes')
  })

  it('stays within the limit of the receiver, which rejects more', () => {
    const link = new Loopback()
    for (let i = 0; i < 60; i++) assert.equal(link.send(IMAGE.subarray(i)), 'bytes')
    const results = Array.from({ length: 30 }, () => link.attached.receive(PEER.nodeId, link.lastFrame))
    assert.equal(results.at(-1), undefined)
  })
})
