import assert from 'node:assert/strict'
import { ChannelStream, nullListener } from '../../src/mesh/channel-stream.ts'
import { FrameWriter } from '../../src/mesh/frame-writer.ts'
import { encodeReady } from '../../src/mesh/hello-codec.ts'
import { PeerLink } from '../../src/mesh/peer-link.ts'

function framed(frame: Uint8Array): Buffer {
  const chunks: Uint8Array[] = []
  const writer = new FrameWriter(
    bytes => chunks.push(bytes) > 0,
    () => {},
  )
  writer.push(frame)
  writer.flush()
  return Buffer.concat(chunks)
}

describe('the heartbeat timeout of a link', () => {
  let link: PeerLink
  let receive: (bytes: Uint8Array) => void
  let nowMs: number

  const beat = (): void => link.beat((nowMs += 1000))

  beforeEach(() => {
    nowMs = 0
    link = new PeerLink({
      id: 'link',
      peer: { nodeId: 'peer', incarnation: 1, peerId: 'peer', addresses: [] },
      createdAtMs: nowMs,
      isOpener: false,
      hello: Uint8Array.of(1),
      verify: () => undefined,
      listener: { onUp() {}, onFrame() {}, onDrain() {}, onDown() {} },
    })
    const stream = new ChannelStream(
      {
        write: () => true,
        destroy() {},
        listen: listener => void (receive = bytes => listener.onData(bytes)),
      },
      nullListener,
    )
    link.add('session', stream)
    receive(framed(encodeReady()))
    beat()
  })

  function heartbeatAfter(silentBeats: number): void {
    for (let count = 0; count < silentBeats; count++) beat()
    receive(framed(new Uint8Array(0)))
    beat()
  }

  function beatsUntilClosed(): number {
    let beats = 0
    for (; link.isUp && beats < 100; beats++) beat()
    return beats
  }

  it('is five seconds for a peer that was responsive', () => {
    heartbeatAfter(1)
    assert.equal(beatsUntilClosed(), 5)
  })

  it('is nine seconds for a peer that has stalled and resumed', () => {
    for (const silentBeats of [2, 8, 0, 7]) heartbeatAfter(silentBeats)
    assert.equal(beatsUntilClosed(), 9)
  })

  it('is five seconds again a minute after the last stall', () => {
    heartbeatAfter(4)
    for (let beat = 0; beat < 60; beat++) heartbeatAfter(0)
    assert.equal(beatsUntilClosed(), 5)
  })

  it('leaves the time of the beat before the last input', () => {
    const beforeMs = nowMs
    heartbeatAfter(0)
    beatsUntilClosed()
    assert.equal(link.heardAtMs, beforeMs)
  })

  it('does not expire while a frame is arriving slowly', () => {
    for (const byte of framed(new Uint8Array(30))) {
      receive(Uint8Array.of(byte))
      beat()
    }
    assert(link.isUp)
  })
})
