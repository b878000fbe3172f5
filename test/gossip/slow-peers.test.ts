import assert from 'node:assert/strict'
import { InterestWorld, type InterestNode } from './interest-harness.ts'

describe('InterestExchange with slow nodes', () => {
  let world: InterestWorld
  let a: InterestNode, b: InterestNode, c: InterestNode

  beforeEach(async () => {
    world = new InterestWorld()
    a = world.join('node-a', 1, ['old'])
    b = world.join('node-b', 2)
    c = world.join('node-c', 3)
    await world.advance(100)
  })

  /** Delays the frames that the node sends, until the returned function is called. */
  function delayOutput({ transport }: InterestNode, delayMs: number): () => void {
    const send = transport.send.bind(transport)
    transport.send = (to, channel, frame) => {
      const copy = Uint8Array.from(frame)
      world.clock.schedule(delayMs, () => send(to, channel, copy))
      return true
    }
    return () => void (transport.send = send)
  }

  async function subscribeOften(): Promise<void> {
    for (let count = 0; count < 20; count++) {
      a.subscribe(`t/${world.clock.now()}`)
      await world.advance(50)
    }
  }

  it('pulls once, and keeps the link, if the response takes long', async () => {
    delayOutput(b, 8000)
    const { repairsSent } = a.exchange.stats
    b.exchange.markStale()
    a.subscribe('new')
    await world.advance(20_000)
    assert.deepEqual([a.exchange.stats.repairsSent - repairsSent, b.exchange.stats.rejected], [1, 0])
    assert.deepEqual(b.seen('node-a'), a.wanted)
  })

  it('keeps routing by the old Bloom filter of a peer until the rebuilt one arrives', async () => {
    delayOutput(b, 5000)
    const { repairsReceived } = b.exchange.stats
    for (let count = 0; count < 5000; count++) a.subscribe(`many/${count}`)
    await subscribeOften()
    await world.advance(2000)
    assert.deepEqual([b.exchange.stats.repairs, b.logger.lines], [0, []])
    await world.advance(10_000)
    assert.deepEqual([b.exchange.stats.repairsReceived - repairsReceived, b.seen('node-a')], [1, a.wanted])
  })

  describe('while a rebuilt Bloom filter is awaited', () => {
    beforeEach(async () => {
      delayOutput(b, 5000)
      for (let count = 0; count < 5000; count++) a.subscribe(`many/${count}`)
      await world.advance(1000)
    })

    const topics = Array.from({ length: 20 }, (_, index) => `new/${index}`)
    for (const [kind, filters] of Object.entries({ exact: topics, wildcard: ['new/#'] })) {
      it(`routes to a new ${kind} subscription`, async () => {
        for (const filter of filters) a.subscribe(filter)
        await world.advance(100)
        for (const topic of topics) assert.deepEqual(b.index.match(topic), ['node-a'])
        await world.advance(10_000)
        assert.deepEqual([b.seen('node-a'), b.exchange.stats.rejected], [a.wanted, 0])
      })
    }
  })

  for (const [missing, count] of Object.entries({ 'a delta': 1, 'a rebuilt Bloom filter': 5000 })) {
    it(`keeps no routes of a peer that goes offline while ${missing} is missing`, async () => {
      delayOutput(b, 5000)
      b.gossip.loses = () => true
      for (let index = 0; index < count; index++) a.subscribe(`many/${index}`)
      await world.advance(1000)
      assert.notEqual(b.seen('node-a'), undefined)
      b.index.clear = () => {} // as `KeptInterest` does for an offline node
      world.leave(a)
      assert.deepEqual(b.index.unknownNodes, ['node-a'])
    })
  }

  it('stops routing by the old Bloom filter if a new link shows that changes were lost', async () => {
    b.gossip.loses = () => true
    b.transport.setMembers([c.address])
    for (let count = 0; count < 5000; count++) a.subscribe(`many/${count}`)
    await world.advance(1000)
    delayOutput(b, 60_000)
    b.transport.setMembers([a.address, c.address])
    await world.advance(5000)
    assert.deepEqual(b.index.match('many/1'), ['node-a'])
  })

  it('does not repair while its own long event loop turns delay a gossiped delta', async () => {
    b.gossip.loses = (message, from) => {
      b.gossip.loses = () => false
      const copy = message.slice()
      world.clock.schedule(3500, () => b.gossip.forge(copy, from))
      return true
    }
    for (let turn = 0; turn < 5; turn++) {
      b.clock.stop()
      a.subscribe(`t/${turn}`)
      await world.advance(1000)
      b.clock.continue()
      await world.advance(1)
    }
    await world.advance(2000)
    assert.deepEqual([b.seen('node-a'), b.logger.lines], [a.wanted, []])
  })

  it('streams deltas while most peers acknowledge slowly, and gossips again afterwards', async () => {
    const { stats } = a.exchange
    const restoreB = delayOutput(b, 500)
    await subscribeOften()
    assert.equal(stats.deltasStreamed, 0)
    const restoreC = delayOutput(c, 500)
    await subscribeOften()
    const { deltasSent } = stats
    await subscribeOften()
    assert.deepEqual([stats.deltasSent, c.seen('node-a')], [deltasSent, a.wanted])
    restoreB()
    restoreC()
    await world.advance(11_000)
    await subscribeOften()
    assert.equal(stats.deltasSent, deltasSent + 20)
  })
})
