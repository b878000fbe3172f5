import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { FramePump } from '../../../routing/wire/frame-pump.ts'
import { decodeRetainedFrame, encodeRetainedFrame } from '../../../routing/wire/retained-frame-codec.ts'
import type { RetainedFrame } from '../../../routing/wire/retained-frame-codec.ts'
import { FaultFreeMesh } from '../../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { SETTLED_MS } from '../../../routing/retained/retained-sync.ts'
import { until } from '../../contract/harness.ts'
import { defaultOptions } from '../../mqtt/support/mqtt-harness.ts'
import { DIGEST_MS, meet, NOW_MS, RetainedNode as Node } from '../support/retained-node.ts'

describe('retained message synchronization', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let nodes: Node[]
  const advance = (ms: number): Promise<void> => clock.advance(ms)

  beforeEach(() => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    nodes = []
  })

  function start(count: number): Node[] {
    for (let i = 0; i < count; i++)
      nodes.push(new Node(clock, network, `n${nodes.length}`, 10 + nodes.length))
    meet(nodes)
    return nodes
  }

  const isEqual = (): boolean => new Set(nodes.map(({ messages }) => messages.checksum)).size === 1

  it('converges after missed updates, with the last writer winning per topic', async () => {
    const [a, b, c] = start(3) as [Node, Node, Node]
    a.publish('x', 'first')
    await advance(5)
    b.publish('x', 'second')
    b.publish('only/b', 'b')
    c.publish('only/c', 'c')
    await until({ advance }, 'equal copies', isEqual)
    for (const node of nodes) {
      assert.deepEqual(node.contents, { x: 'second', 'only/b': 'b', 'only/c': 'c' })
    }
  })

  describe('while every node publishes', () => {
    const passes = (): number => nodes.reduce((sum, { sync }) => sum + sync.stats.passes, 0)
    let transitMs: number

    beforeEach(async () => {
      start(4)
      transitMs = 6000
      clock.repeat(1000, () => {
        for (const node of nodes) {
          const topic = `${node.nodeId}/${clock.now()}`
          node.publish(topic, 'x')
          node.messages.complete(topic, entry =>
            clock.schedule(transitMs, () => {
              for (const other of nodes) if (other !== node) other.messages.apply(entry as RetainedEntry)
            }),
          )
        }
      })
      await advance(20_500)
    })

    it('compares once a minute if messages are merely delayed, which still repairs a hidden loss', async () => {
      const [a, b, c, d] = nodes as [Node, Node, Node, Node]
      const before = passes()
      a.publish('lost', 'x', undefined, [b, c])
      await advance(60_000)
      assert.equal(passes() - before, nodes.length)
      assert(a.sync.stats.postponed > 0)
      assert(d.holds('lost'))
    })

    it('repairs a loss within ten seconds of a crash, and then backs off again', async () => {
      const [a, b, c, d] = nodes as [Node, Node, Node, Node]
      d.publish('lost', 'x', undefined, [a])
      nodes.pop()?.kill()
      meet(nodes)
      await advance(10_000)
      assert(b.holds('lost') && c.holds('lost'))
      const before = passes()
      await advance(20_000)
      assert.equal(passes(), before)
    })

    it('compares with each peer at most once after a crash', async () => {
      const before = passes()
      nodes.pop()?.kill()
      meet(nodes)
      await advance(20_000)
      assert.ok(passes() - before <= 3 * 2, `${passes() - before} passes`)
    })

    it('compares only with the member whose link was lost, if it is linked again', async () => {
      const [a, b, c, d] = nodes as [Node, Node, Node, Node]
      const before = passes()
      b.publish('lost', 'x', undefined, [c, d])
      a.transport.disconnect(b.nodeId)
      await advance(10_000)
      assert.ok(a.holds('lost'))
      assert.equal(a.sync.isAheadOf([c.nodeId]), false)
      await advance(10_000)
      // On each side, one pass for the new link and one that covers the time of the loss.
      assert.ok(passes() - before <= 2 * 2, `${passes() - before} passes`)
    })

    it('fetches the messages of an unlinked member from its other peers', async () => {
      const [a, b, c, d] = nodes as [Node, Node, Node, Node]
      a.transport.setMembers(
        [b, c].map(({ nodeId, incarnation, transport }) => ({ nodeId, incarnation, ...transport.self })),
      )
      await advance(10_000)
      d.publish('lost', 'x', undefined, [b, c])
      await advance(10_000)
      assert(a.holds('lost'))
    })

    it('repairs a loss that two digests in a row show', async () => {
      transitMs = 0
      await advance(10_000)
      nodes[0]?.publish('lost', 'x')
      await advance(SETTLED_MS + 2 * DIGEST_MS)
      assert(nodes.every(node => node.holds('lost')))
    })
  })

  it('propagates an erasure without offering it to subscribers', async () => {
    const [a, b] = start(2) as [Node, Node]
    a.publish('x', 'there')
    await until({ advance }, 'equal copies', isEqual)
    const offered: string[] = []
    b.messages.unroutedListeners.add(({ topic }) => offered.push(topic))
    a.messages.erase('x')
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual([b.contents, offered], [{}, []])
  })

  it('keeps the erasure of an old message for a whole TTL', async () => {
    const [a] = start(1) as [Node]
    a.publish('x', 'old')
    await advance(defaultOptions.retainedTombstoneTtlMs + 1)
    a.messages.erase('x')
    a.messages.sweep()
    assert.deepEqual([a.contents, a.messages.entryCount], [{}, 1])
  })

  it("lets a peer's later message win over a backdated erasure", async () => {
    const [a, b] = start(2) as [Node, Node]
    meet([a])
    meet([b])
    a.publish('x', 'former')
    await advance(5)
    b.publish('x', 'later')
    await advance(5)
    a.messages.erase('x', true)
    meet(nodes)
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual(a.contents, { x: 'later' })
  })

  it('does not revive a deleted message from a node that missed the deletion', async () => {
    const [a, b] = start(2) as [Node, Node]
    a.publish('x', 'there')
    await until({ advance }, 'equal copies', isEqual)
    meet([a])
    meet([b])
    b.publish('x', '')
    meet(nodes)
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual([a.contents, b.contents], [{}, {}])
  })

  it('skips new topics without repeating the anti-entropy comparison while a node is out of space, and catches up afterwards', async () => {
    const [a, b] = start(2) as [Node, Node]
    a.publish('known', '1')
    await until({ advance }, 'equal copies', isEqual)
    b.room.isFull = true
    a.publish('known', '2')
    a.publish('new', '1')
    await advance(4 * DIGEST_MS)
    assert.deepEqual(b.contents, { known: '2' })
    const asked = a.sync.stats.passes + b.sync.stats.passes
    await advance(20 * DIGEST_MS)
    assert.equal(a.sync.stats.passes + b.sync.stats.passes, asked)
    b.room.isFull = false
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual(b.contents, { known: '2', new: '1' })
  })

  it('removes a tombstone after its TTL', async () => {
    const [a] = start(1) as [Node]
    a.publish('x', 'there')
    a.publish('x', '')
    assert.equal(a.messages.entryCount, 1)
    await advance(defaultOptions.retainedTombstoneTtlMs + 1)
    a.messages.sweep()
    assert.equal(a.messages.entryCount, 0)
  })

  it('rejects a message timestamped 10 s in the future, and notifies its sender of the clock skew', async () => {
    const [a, b] = start(2) as [Node, Node]
    a.skewMs = 10_000
    a.publish('x', 'from tomorrow')
    await advance(3 * DIGEST_MS)
    assert.deepEqual(b.contents, {})
    assert(b.stats.retainedFromFuture > 0)
    assert.deepEqual(
      a.sync.clockComplaints.map(({ nodeId, aheadMs }) => [nodeId, Math.round(aheadMs / 1000)]),
      [['n1', 10]],
    )
    a.skewMs = 0
    await advance(10 * DIGEST_MS)
    assert.deepEqual(a.sync.clockComplaints, [])
    await until({ advance }, 'equal copies', isEqual, 20_000)
  })

  it('lets the most recently published message win once a clock that was a day ahead is corrected', async () => {
    const [a, b, c] = start(3) as [Node, Node, Node]
    for (const topic of ['x', 'y', 'z']) a.publish(topic, 'first')
    await until({ advance }, 'equal copies', isEqual)
    a.skewMs = 86_400_000
    await advance(1000)
    for (const topic of ['x', 'y']) a.publish(topic, 'second')
    a.publish('z', '')
    await advance(1000)
    b.publish('y', 'third')
    await advance(3 * DIGEST_MS)
    a.skewMs = 0
    await until({ advance }, 'equal copies', isEqual, 20_000)
    assert.deepEqual(c.contents, { x: 'second', y: 'third' })
    a.publish('y', 'fourth')
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual(c.contents, { x: 'second', y: 'fourth' })
    c.publish('y', 'fifth')
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual(a.contents, { x: 'second', y: 'fifth' })
  })

  it('lets a new message win although the clock of its node was set back', async () => {
    const [a, b] = start(2) as [Node, Node]
    a.publish('x', 'old')
    await until({ advance }, 'equal copies', isEqual)
    a.skewMs = -86_400_000
    await advance(3 * DIGEST_MS)
    a.publish('x', 'new')
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual(b.contents, { x: 'new' })
  })

  it('lets a node with a slightly slow clock overwrite a message that it has seen', async () => {
    const [a, b] = start(2) as [Node, Node]
    b.skewMs = -400
    a.publish('x', 'old')
    await until({ advance }, 'equal copies', isEqual)
    b.publish('x', 'new')
    await until({ advance }, 'equal copies', isEqual)
    assert.deepEqual(a.contents, { x: 'new' })
  })

  it('reports a joining node as synchronized only after it has all messages', async () => {
    const [a] = start(1) as [Node]
    for (let i = 0; i < 5000; i++) a.publish(`topic/${i}`, `message ${i}`)
    const joiner = new Node(clock, network, 'n1', 11)
    nodes.push(joiner)
    meet(nodes)
    assert(!joiner.sync.isSynchronized)
    await until({ advance }, 'the joiner is synchronized', () => joiner.sync.isSynchronized, 20_000)
    assert.equal(joiner.messages.count, 5000)
  })

  it('neither stores nor serves an expired message on a node that joins later', async () => {
    const [a] = start(1) as [Node]
    a.publish('x', 'short', NOW_MS + 2000)
    await advance(3000)
    const [, b] = start(1) as [Node, Node]
    await advance(5 * DIGEST_MS)
    assert.ok(b.sync.isSynchronized)
    assert.deepEqual([a.messages.count, b.messages.count], [1, 0])
    assert.deepEqual(b.contents, {})
  })

  for (const isSwept of [false, true]) {
    it(`does not restore the predecessor of an expired message ${isSwept ? 'after' : 'before'} the sweep`, async () => {
      const [a, b] = start(2) as [Node, Node]
      a.publish('x', 'old', undefined, [b])
      meet([a])
      meet([b])
      a.publish('x', 'short', NOW_MS + clock.now() + 2000)
      await advance(3000)
      if (isSwept) a.messages.sweep()
      meet(nodes)
      await until({ advance }, 'equal copies', isEqual)
      assert.deepEqual([a.contents, b.contents], [{}, {}])
    })
  }
})

describe('frames of the retained channel', () => {
  const stamp = fc.record({ time: fc.maxSafeNat(), origin: fc.maxSafeNat() }, { noNullPrototype: true })
  const topic = fc.string({ unit: 'grapheme', maxLength: 30 })

  it('round-trip for lists of stored message versions ("have") and of requested topics ("want")', async () => {
    await fc.assert(
      fc.property(
        fc.nat(4095),
        fc.array(fc.record({ topic, stamp }, { noNullPrototype: true })),
        (bucket, versions) => {
          const frame = { type: 'have', bucket, versions } as const
          assert.deepEqual(decodeRetainedFrame(encodeRetainedFrame(frame)), frame)
        },
      ),
    )
    await fc.assert(
      fc.property(fc.array(topic), topics => {
        assert.deepEqual(decodeRetainedFrame(encodeRetainedFrame({ type: 'want', topics })), {
          type: 'want',
          topics,
        })
      }),
    )
  })

  it('round-trip for payload fetches, responses and offers', async () => {
    const versions = fc.array(fc.record({ topic, stamp }, { noNullPrototype: true }))
    const payload = fc.option(fc.uint8Array(), { nil: undefined })
    await fc.assert(
      fc.property(topic, stamp, payload, versions, (...[name, at, bytes, several]) => {
        const publish = bytes ?? new Uint8Array(0)
        for (const frame of [
          { type: 'fetch', topic: name, stamp: at },
          { type: 'payload', topic: name, stamp: at, payload: bytes },
          { type: 'offer', versions: several },
          { type: 'held', versions: several },
          { type: 'large', payloadBytes: 70_000, publish },
        ] as const) {
          assert.deepEqual(decodeRetainedFrame(encodeRetainedFrame(frame)), frame)
        }
      }),
    )
  })

  it('round-trip for batches, narrowed comparisons, bulk transfers and clock probes, and are refused without their last byte', () => {
    const entries = [undefined, 70_000].map(payloadBytes => ({
      publish: Uint8Array.of(1, 2, 3),
      payloadBytes,
    }))
    const frames: RetainedFrame[] = [
      { type: 'digest', checksum: 1, count: 2, wallMs: 3, settled: { second: 4, checksum: 5 } },
      { type: 'batch', time: 2 ** 52, isLast: true, entries },
      { type: 'batchAck', time: 2 ** 52 },
      { type: 'compare', pass: 1, second: 2 },
      { type: 'checksums', pass: 1, checksums: Uint32Array.of(2, 2 ** 32 - 1) },
      { type: 'list', bucket: 4095, sinceMs: NOW_MS, topics: ['a', 'ü/b'] },
      { type: 'rest', bucket: 4095, checksum: 2 ** 32 - 1 },
      { type: 'scan', pass: 1, after: '' },
      { type: 'page', pass: 1, entries },
      { type: 'absent', byteCount: 2 ** 40 },
      { type: 'clockProbe', sentAtMs: NOW_MS },
      { type: 'clockReply', sentAtMs: 1, systemMs: NOW_MS, confirmed: undefined },
      { type: 'clockReply', sentAtMs: 1, systemMs: 2, confirmed: { wallMs: NOW_MS, ageMs: 3 } },
    ]
    for (const frame of frames) {
      const bytes = encodeRetainedFrame(frame)
      assert.deepEqual(decodeRetainedFrame(bytes), frame)
      assert.equal(decodeRetainedFrame(bytes.subarray(0, -1)), undefined)
      for (let length = 0; length < bytes.length; length++) decodeRetainedFrame(bytes.subarray(0, length))
    }
  })

  it('never make the decoder throw when truncated or replaced by random bytes', async () => {
    const frame = encodeRetainedFrame({
      type: 'have',
      bucket: 1,
      versions: [{ topic: 'a/b', stamp: { time: 1, origin: 2 } }],
    })
    for (let length = 0; length < frame.length; length++) decodeRetainedFrame(frame.subarray(0, length))
    const fetch = encodeRetainedFrame({ type: 'fetch', topic: 'a/b', stamp: { time: 1, origin: 2 } })
    for (let length = 0; length < fetch.length; length++) {
      assert.equal(decodeRetainedFrame(fetch.subarray(0, length)), undefined)
    }
    const several = Buffer.concat([fetch, fetch.subarray(2)])
    assert.equal(decodeRetainedFrame(several), undefined, 'one message at a time')
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 60 }), bytes => void decodeRetainedFrame(bytes)))
  })
})

describe('RetainedSync with a peer that floods it with requests', () => {
  let clock: VirtualClock
  let victim: Node
  let flooder: Node
  let isReading: boolean
  /** Frames that the flooded node has sent. */
  let sent: RetainedFrame[]

  beforeEach(async () => {
    clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    victim = new Node(clock, network, 'victim', 1)
    flooder = new Node(clock, network, 'flooder', 2)
    for (let i = 0; i < 50; i++) victim.publish(`topic/${i}`, 'x')
    meet([victim, flooder])
    await clock.advance(20_000)
    sent = []
    isReading = false
    const send = victim.transport.send.bind(victim.transport)
    victim.transport.send = (nodeId, channel, frame) => {
      if (!isReading) return false
      const decoded = decodeRetainedFrame(frame)
      if (decoded !== undefined) sent.push(decoded)
      return send(nodeId, channel, frame)
    }
  })

  const flood = async (frame: Uint8Array, count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      assert(flooder.transport.send('victim', 'retained', frame))
      if (i % 10 === 9) await clock.advance(1)
    }
    await clock.advance(1)
  }

  const compare = encodeRetainedFrame({ type: 'compare', pass: 1, second: 0 })

  it('closes the link when the peer exceeds the rate limit for anti-entropy comparisons', async () => {
    await flood(compare, limits.retainedPassesBurstMax - 2)
    assert(victim.transport.isUp('flooder'))
    await flood(compare, 9)
    assert(!victim.transport.isUp('flooder'))
    assert(victim.sync.stats.flooded > 0)
  })

  it('closes the link when the peer keeps requesting entries without reading the responses', async () => {
    const unknown = Array.from({ length: 100 }, (_, i) => `${'x'.repeat(10_000)}${i}`)
    const topics = ['topic/0', ...unknown]
    const want = encodeRetainedFrame({ type: 'want', topics })
    const count = Math.floor(limits.retainedRequestedBytesMax / (want.length + 256))
    await flood(want, count)
    assert(victim.transport.isUp('flooder'))
    await flood(want, 2)
    assert(!victim.transport.isUp('flooder'))
    assert(victim.sync.stats.flooded > 0)
  })
})

describe('FramePump', () => {
  it('generates at most one frame beyond those that the transport has accepted', () => {
    const made: number[] = []
    const sent: number[] = []
    let room = 2
    const send = (_nodeId: string, _channel: string, frame: Uint8Array): boolean => {
      if (room === 0) return false
      room--
      sent.push(frame[0] ?? 0)
      return true
    }
    const pump = new FramePump({ send } as never, 'n', 'retained')
    function* frames(): Iterable<Uint8Array> {
      for (let i = 1; i <= 5; i++) {
        made.push(i)
        yield Uint8Array.of(i)
      }
    }
    pump.add(frames())
    assert.deepEqual(
      [made, sent],
      [
        [1, 2, 3],
        [1, 2],
      ],
    )
    room = 9
    pump.pump()
    assert.deepEqual(sent, [1, 2, 3, 4, 5])
  })
})
