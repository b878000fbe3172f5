import assert from 'node:assert/strict'
import { PIGGYBACK_MS_MAX } from '../../coordination/transfer/piggybacking.ts'
import { SessionChannel } from '../../coordination/transfer/session-channel.ts'
import { FaultFreeMesh, type MeshTransport } from '../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { limits } from '../../core/limits.ts'

describe('SessionChannel', () => {
  let clock: VirtualClock
  let here: MeshTransport
  let there: MeshTransport
  let channel: SessionChannel
  let sender: SessionChannel
  const heard: string[] = []

  beforeEach(async () => {
    heard.length = 0
    clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    here = network.transport('here')
    there = network.transport('there')
    channel = new SessionChannel(here, clock)
    sender = new SessionChannel(there, clock)
    here.start('here', 1)
    there.start('there', 2)
    here.setMembers([{ nodeId: 'there', incarnation: 2, ...there.self }])
    there.setMembers([{ nodeId: 'here', incarnation: 1, ...here.self }])
    await clock.advance(10)
    channel.onType('greeting', ({ nodeId }, { text }) => {
      heard.push(`${nodeId}: ${String(text)}`)
      return typeof text === 'string'
    })
    channel.onBytes(1, (_from, bytes) => {
      heard.push(`bytes ${bytes.join()}`)
      return bytes.length > 0
    })
  })

  it('dispatches frames to the handler for their type or leading byte', async () => {
    assert.equal(sender.send('here', { type: 'greeting', text: 'hello' }), true)
    assert.equal(sender.sendBytes('here', Uint8Array.of(1, 7, 8)), true)
    await clock.advance(5)
    assert.deepEqual(heard, ['there: hello', 'bytes 7,8'])
    assert.ok(here.isUp('there'))
  })

  describe('a frame that may wait', () => {
    function sendAfterRequests(requests: number): void {
      for (let i = 0; i < requests; i++) sender.piggybacking.noteRequest('here')
      const bytes = Uint8Array.of(1, 7)
      sender.sendBytes('here', bytes, true)
      bytes.fill(0)
    }

    it('is sent at once during a single migration', async () => {
      sendAfterRequests(1)
      await clock.advance(5)
      assert.deepEqual(heard, ['bytes 7'])
    })

    it('is sent just before the next frame during concurrent migrations', async () => {
      sendAfterRequests(2)
      await clock.advance(20)
      assert.equal(heard.length, 0)
      sender.send('here', { type: 'greeting', text: 'next' })
      await clock.advance(5)
      assert.deepEqual(heard, ['bytes 7', 'there: next'])
    })

    it('is sent alone if no frame follows in time', async () => {
      sendAfterRequests(2)
      await clock.advance(PIGGYBACK_MS_MAX + 5)
      assert.deepEqual(heard, ['bytes 7'])
    })

    it('is dropped with its link', async () => {
      sendAfterRequests(2)
      there.setMembers([])
      await clock.advance(5)
      there.setMembers([{ nodeId: 'here', incarnation: 1, ...here.self }])
      await clock.advance(5000)
      sender.send('here', { type: 'greeting', text: 'next' })
      await clock.advance(5)
      assert.deepEqual(heard, ['there: next'])
    })
  })

  for (const [what, bytes] of [
    ['of another version', '{"v":2,"type":"greeting","text":"x"}'],
    ['without a version', '{"type":"greeting","text":"x"}'],
    ['of a type nobody handles', '{"v":1,"type":"unheard"}'],
    ['without a type', '{"v":1}'],
    ['whose type is a property of every object', '{"v":1,"type":"constructor"}'],
    ['that its handler refuses', '{"v":1,"type":"greeting","text":7}'],
    ['that is not JSON', '{"v":1,'],
    ['that is too long', `{"v":1,"type":"greeting","text":"${'x'.repeat(5000)}"}`],
    ['with a first byte nobody handles', '\u0003abc'],
    ['refused by the handler of its first byte', '\u0001'],
    ['that is empty', ''],
  ] as const) {
    it(`closes the link on a frame ${what}`, async () => {
      there.send('here', 'session', new TextEncoder().encode(bytes))
      await clock.advance(1.5)
      assert.equal(here.isUp('there'), false)
    })
  }

  /** Sends `count` frames as fast as the link accepts them, stopping if it closes. `bytes` is the frame. */
  async function send(
    count: number,
    bytes = new TextEncoder().encode('{"v":1,"type":"greeting","text":"hello"}'),
  ) {
    for (let sent = 0; sent < count && here.isUp('there');) {
      if (!there.send('here', 'session', bytes)) await clock.advance(1)
      else if (++sent % 10_000 === 0) await clock.advance(1)
    }
    await clock.advance(2)
  }

  it('accepts a burst of 60,000 frames, six for each of 10,000 concurrent session migrations', async () => {
    // The new owner sends several frames per migration: the takeover request, the `moved` and `routed` notices, and tail responses.
    await send(60_000)
    assert.ok(here.isUp('there'))
    assert.equal(channel.flooded, 0)
  })

  it('closes the link of a member that exceeds the frame rate limit, also after it reconnects', async () => {
    await send(limits.sessionFramesBurstMax + 10_000)
    assert.equal(here.isUp('there'), false)
    assert.equal(channel.flooded, 1)
    const before = heard.length
    assert.ok(before <= limits.sessionFramesBurstMax + limits.sessionFramesPerSecondMax)
    await relink()
    await send(10_000)
    assert.equal(here.isUp('there'), false, 'what it may send is its own, not the link’s')
    assert.equal(channel.flooded, 2)
    await clock.advance(5000)
    await relink()
    await send(10_000)
    assert.ok(here.isUp('there'), 'five seconds later it may send a hundred thousand again')
  })

  it('closes the link of a member that exceeds the byte rate limit, unless the data was requested', async () => {
    channel.onBytes(2, () => 'asked')
    const chunk = new Uint8Array(16 * 1024 * 1024)
    const enough = limits.sessionBytesBurstMax / chunk.length + 10
    chunk[0] = 2
    await send(enough, chunk)
    assert.ok(here.isUp('there'))
    chunk[0] = 3
    channel.onBytes(3, () => true)
    await send(enough, chunk)
    assert.equal(here.isUp('there'), false)
    assert.equal(channel.flooded, 1)
  })

  async function relink(): Promise<void> {
    while (!here.isUp('there') || !there.isUp('here')) await clock.advance(1)
  }
})
