import assert from 'node:assert/strict'
import { encodePublish, stampPublish } from '../../../routing/wire/forward-codec.ts'
import { encodeRetainedFrame } from '../../../routing/wire/retained-frame-codec.ts'
import { RetainedHolders, type Holder } from '../../../routing/retained/retained-holders.ts'
import { FaultFreeMesh } from '../../support/simulated/fault-free-mesh.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { limits } from '../../../core/limits.ts'
import { withoutPayload } from '../../../core/retained/retained-entry.ts'
import { until } from '../../contract/harness.ts'
import { DIGEST_MS, INLINE_BYTES_MAX, meet, RetainedNode } from '../support/retained-node.ts'

const LARGE = 'x'.repeat(INLINE_BYTES_MAX + 1)
const LARGER = 'y'.repeat(5000)
const TOPIC = 'firmware/plan'

describe('payloads of large retained messages', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  /** The live nodes. */
  let nodes: RetainedNode[]
  /** The two nodes chosen to store the payload of TOPIC. `others` lists the remaining two. */
  let holders: RetainedNode[]
  let others: RetainedNode[]
  const advance = (ms: number): Promise<void> => clock.advance(ms)
  const settle = (): Promise<void> => advance(limits.retainedSettleMs + 4 * DIGEST_MS)

  function holdersOf(topic: string): RetainedNode[] {
    const chosen = new RetainedHolders('nobody', 'test')
    chosen.setNodes(nodes)
    return chosen.of(topic).map(nodeId => nodes.find(node => node.nodeId === nodeId) as RetainedNode)
  }

  /** Publishes a retained message at a node; it reaches all others at once. */
  function publish(at: RetainedNode, topic: string, payload: string): void {
    at.publish(
      topic,
      payload,
      undefined,
      nodes.filter(node => node !== at),
    )
  }

  function kill(...gone: RetainedNode[]): void {
    for (const node of gone) node.kill()
    nodes = nodes.filter(node => !gone.includes(node))
    meet(nodes)
  }

  async function restart(node: RetainedNode): Promise<RetainedNode> {
    const next = new RetainedNode(clock, network, node.nodeId, node.incarnation + 100, node.disk)
    await next.restore()
    nodes.push(next)
    meet(nodes)
    return next
  }

  /** Returns the payload that a new subscriber at the node receives. */
  async function read(node: RetainedNode, topic: string): Promise<string | undefined> {
    const answer = node.read(topic)
    await until({ advance }, 'an answer', () => answer.isDone, 20_000)
    return answer.payload
  }

  beforeEach(async () => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    nodes = Array.from({ length: 4 }, (_, i) => new RetainedNode(clock, network, `n${i}`, 10 + i))
    meet(nodes)
    await advance(100)
    holders = holdersOf(TOPIC)
    others = nodes.filter(node => !holders.includes(node))
  })

  it('are stored on two nodes wherever they are published, whereas small payloads are stored on all nodes', async () => {
    const topics = Array.from({ length: 20 }, (_, i) => `large/${i}`)
    topics.forEach((topic, i) => publish(nodes[i % 4] as RetainedNode, topic, LARGER))
    publish(nodes[0] as RetainedNode, 'small', 'z'.repeat(INLINE_BYTES_MAX))
    await advance(3 * DIGEST_MS)
    for (const topic of topics) {
      assert.deepEqual(
        nodes.filter(node => node.holds(topic)),
        nodes.filter(node => holdersOf(topic).includes(node)),
      )
      const onDisk = nodes.filter(({ disk }) => (disk.get(`retained/${topic}`)?.length ?? 0) > LARGER.length)
      assert.equal(onDisk.length, 2)
    }
    assert(nodes.every(node => node.holds('small')))
    assert(nodes.every(({ placement }) => placement.misplacedCount === 0))
  })

  describe('with zones or a replication factor of 3', () => {
    const topics = Array.from({ length: 20 }, (_, i) => `large/${i}`)
    const storing = (topic: string): RetainedNode[] => nodes.filter(node => node.holds(topic))
    const zoneOf = (index: number): string => (index < 2 ? 'east' : 'west')

    function describeMembers(fieldsOf: (index: number) => Partial<Holder>): void {
      const members = nodes.map(({ nodeId }, index): Holder => ({
        nodeId,
        state: 'ready',
        ...fieldsOf(index),
      }))
      for (const { placement } of nodes) placement.setMembers(members)
    }

    it('survive the loss of a zone', async () => {
      describeMembers(index => ({ zone: zoneOf(index) }))
      for (const topic of topics) publish(nodes[0]!, topic, LARGE)
      await settle()
      for (const topic of topics) assert.equal(storing(topic).length, 2)
      kill(...nodes.slice(0, 2))
      for (const topic of topics) assert(storing(topic).length > 0, topic)
    })

    it('stay on the node where they were published until the third holder has them', async () => {
      describeMembers(index => ({ hasReplicationFactorThree: index === 0 }))
      const third = others.find(({ placement }) => placement.keepsHere(TOPIC, LARGE.length))
      assert(third !== undefined)
      const ingress = others.find(node => node !== third)!
      third.placement.stop()
      ingress.publish(TOPIC, LARGE, undefined, holders)
      await settle()
      assert.deepEqual([ingress.holds(TOPIC), third.holds(TOPIC)], [true, false])
      kill(third)
      const restarted = await restart(third)
      describeMembers(index => ({ hasReplicationFactorThree: index === 0 }))
      await settle()
      assert.deepEqual([ingress.holds(TOPIC), restarted.holds(TOPIC)], [false, true])
    })
  })

  it('stay on the node where they were published until both designated holders have them', async () => {
    const [ingress] = others as [RetainedNode]
    const [holder, late] = holders as [RetainedNode, RetainedNode]
    ingress.publish(TOPIC, LARGE, undefined, [holder])
    ingress.transport.disconnect(late.nodeId)
    late.transport.setMembers([])
    await advance(5 * DIGEST_MS)
    assert(holder.holds(TOPIC))
    assert(ingress.holds(TOPIC), 'only one holder has it')
    meet(nodes)
    await advance(5 * DIGEST_MS)
    assert(late.holds(TOPIC))
    assert(!ingress.holds(TOPIC))
  })

  it('are fetched by a holder as soon as it learns of them, without waiting for the interval', async () => {
    const [ingress, late] = holders as [RetainedNode, RetainedNode]
    ingress.publish(TOPIC, LARGE, undefined, [])
    const entry = ingress.messages.entryOf(TOPIC)
    assert(entry !== undefined)
    late.messages.applyUnrouted(withoutPayload(entry))
    await advance(100)
    assert(late.holds(TOPIC))
  })

  it('all move to their holders when thousands are misplaced', async () => {
    const [ingress] = nodes as [RetainedNode]
    const topics = Array.from({ length: 3000 }, (_, i) => `large/${i}`)
    for (const topic of topics) publish(ingress, topic, LARGE)
    const own = topics.filter(topic => holdersOf(topic).includes(ingress))
    assert.equal(ingress.placement.misplacedCount, topics.length - own.length)
    await advance(5 * DIGEST_MS)
    assert.deepEqual(
      topics.filter(topic => ingress.holds(topic)),
      own,
    )
    assert(topics.every(topic => holdersOf(topic).every(node => node.holds(topic))))
    assert(nodes.every(({ placement }) => placement.misplacedCount === 0))
  })

  for (const order of ['before', 'after']) {
    it(`stay released and readable if a subscriber's disk read starts just ${order} the release`, async () => {
      const [ingress] = others as [RetainedNode]
      publish(ingress, TOPIC, LARGE)
      await advance(5)
      const entry = ingress.messages.entryOf(TOPIC)
      assert(entry?.whole !== undefined)
      // Simulates eviction from the cache.
      entry.whole = undefined
      const payload = read(ingress, TOPIC)
      // The disk read starts in a microtask.
      if (order === 'before') await Promise.resolve()
      ingress.messages.release(TOPIC, entry.stamp)
      assert.equal(await payload, LARGE)
      assert(!ingress.holds(TOPIC))
    })
  }

  it('are fetched from the surviving holder for a subscriber on another node, and then cached', async () => {
    publish(holders[0] as RetainedNode, TOPIC, LARGE)
    const [dead] = holders as [RetainedNode]
    kill(dead)
    const reader = others.find(node => nodes.includes(node) && !node.holds(TOPIC)) as RetainedNode
    reader.placement.cache.delete(TOPIC)
    assert.equal(await read(reader, TOPIC), LARGE)
    assert.equal(reader.placement.fetches.stats.found, 1)
    assert.equal(await read(reader, TOPIC), LARGE)
    assert.equal(reader.placement.fetches.stats.found, 1, 'it is in the cache')
  })

  it('are not counted as undelivered when a newer message replaces them during the fetch', async () => {
    const [publisher] = holders as [RetainedNode]
    const [reader] = others as [RetainedNode]
    publish(publisher, TOPIC, LARGE)
    reader.placement.cache.delete(TOPIC)
    const payload = read(reader, TOPIC)
    publish(publisher, TOPIC, `${LARGE}, updated`)
    assert.equal(await payload, `${LARGE}, updated`)
    assert.equal(reader.placement.fetches.stats.undelivered, 0)
    assert.deepEqual(reader.warnings, [])
  })

  it('are counted as undelivered, with a warning, while both holders are down, and are delivered once one restarts', async () => {
    publish(holders[0] as RetainedNode, TOPIC, LARGE)
    await advance(100)
    const [first] = holders as [RetainedNode]
    for (const node of others) node.placement.cache.delete(TOPIC)
    kill(...holders)
    await settle()
    const [reader] = others as [RetainedNode]
    assert.equal(await read(reader, TOPIC), undefined)
    assert.equal(reader.placement.fetches.stats.undelivered, 1)
    assert.deepEqual(
      reader.warnings.map(({ fields }) => [fields?.['topic'], fields?.['bytes']]),
      [[TOPIC, LARGE.length]],
    )
    await restart(first)
    await advance(100)
    assert.equal(await read(reader, TOPIC), LARGE)
    await settle()
    assert.equal(nodes.filter(node => node.holds(TOPIC)).length, 2, 'another node keeps it now')
  })

  it('are copied to another node when a holder stays down, and removed from that node when the holder returns', async () => {
    publish(holders[0] as RetainedNode, TOPIC, LARGE)
    await advance(limits.retainedRecentMs + DIGEST_MS)
    for (const node of others) node.placement.cache.delete(TOPIC)
    const [gone, stays] = holders as [RetainedNode, RetainedNode]
    kill(gone)
    await advance(limits.retainedSettleMs - DIGEST_MS)
    const keeping = nodes.filter(node => node.holds(TOPIC))
    assert.deepEqual(keeping, [stays], 'it may only restart')
    await settle()
    assert.deepEqual(
      nodes.filter(node => node.holds(TOPIC)),
      nodes.filter(node => holdersOf(TOPIC).includes(node)),
    )
    const back = await restart(gone)
    await settle()
    assert.deepEqual(new Set(nodes.filter(node => node.holds(TOPIC))), new Set([stays, back]))
  })

  it('are copied at once if they were published between the failure of a holder and its removal from the members', async () => {
    const [failed, publisher] = holders as [RetainedNode, RetainedNode]
    failed.kill()
    await advance(1000)
    publish(publisher, TOPIC, LARGE)
    await advance(9000)
    nodes = nodes.filter(node => node !== failed)
    meet(nodes)
    await advance(200)
    kill(publisher)
    for (const node of nodes) node.placement.cache.delete(TOPIC)
    for (const node of nodes) assert.equal(await read(node, TOPIC), LARGE)
  })

  it('are copied to a joining node only if that node is a holder, although it receives the metadata of every message', async () => {
    const topics = Array.from({ length: 100 }, (_, i) => `large/${i}`)
    for (const topic of topics) publish(nodes[0] as RetainedNode, topic, LARGE)
    await advance(2 * DIGEST_MS)
    const joiner = await restart(new RetainedNode(clock, network, 'n9', 1))
    await until({ advance }, 'it is synchronized', () => joiner.sync.isSynchronized)
    assert.equal(joiner.messages.count, 100)
    assert(topics.every(topic => !joiner.holds(topic)))
    await settle()
    for (const topic of topics) assert.equal(joiner.holds(topic), holdersOf(topic).includes(joiner))
    for (const topic of topics) assert.equal(nodes.filter(node => node.holds(topic)).length, 2)
    for (const topic of topics) assert.equal(await read(joiner, topic), LARGE)
  })

  it('are removed by a deletion, and not revived by a holder that missed it', async () => {
    publish(others[0] as RetainedNode, TOPIC, LARGE)
    await advance(2 * DIGEST_MS)
    const [missed, stays] = holders as [RetainedNode, RetainedNode]
    kill(missed)
    publish(stays, TOPIC, '')
    const back = await restart(missed)
    await settle()
    for (const node of nodes) assert.equal(await read(node, TOPIC), undefined)
    assert(!back.holds(TOPIC))
  })

  it('are not delivered if the message was deleted or replaced during the fetch', async () => {
    publish(holders[0] as RetainedNode, TOPIC, LARGE)
    publish(holders[0] as RetainedNode, `${TOPIC}/2`, LARGE)
    await advance(2 * DIGEST_MS)
    const reader = nodes.find(node => !node.holds(TOPIC)) as RetainedNode
    reader.placement.cache.delete(TOPIC)
    const deleted = reader.read(TOPIC)
    publish(holders[0] as RetainedNode, TOPIC, '')
    await advance(100)
    assert.deepEqual(deleted, { payload: undefined, isDone: true })

    publish(holders[0] as RetainedNode, TOPIC, LARGE)
    reader.placement.cache.delete(TOPIC)
    const replaced = reader.read(TOPIC)
    publish(holders[0] as RetainedNode, TOPIC, 'small')
    await advance(100)
    assert.deepEqual(replaced, { payload: 'small', isDone: true })
  })

  it('are on two nodes while large, and on all nodes once replaced by a small payload', async () => {
    for (const [payload, count] of [
      [LARGE, 2],
      ['small', 4],
      [LARGER, 2],
      ['tiny', 4],
    ] as const) {
      publish(others[1] as RetainedNode, TOPIC, payload)
      await advance(3 * DIGEST_MS)
      assert.equal(nodes.filter(node => node.holds(TOPIC)).length, count)
      for (const node of nodes) assert.equal(await read(node, TOPIC), payload)
    }
  })

  it("are recovered from another node's cache if the publishing node fails before any holder has them", async () => {
    const [ingress, passedBy] = others as [RetainedNode, RetainedNode]
    ingress.publish(TOPIC, LARGE, undefined, [passedBy])
    kill(ingress)
    await settle()
    for (const node of nodes) assert.equal(await read(node, TOPIC), LARGE)
    assert.equal(nodes.filter(node => node.holds(TOPIC)).length, 2)
  })

  it('are searched for again with a backoff when no peer responds', async () => {
    const [seeker, ...silent] = nodes as [RetainedNode, ...RetainedNode[]]
    for (const { transport } of silent) transport.onFrame('retained', () => undefined)
    const rest = { qos: 1, retain: true, properties: undefined, expiresAtMs: undefined } as const
    const stamp = { time: 5, origin: 1 }
    for (let i = 0; i < 70; i++) {
      const entry = { ...rest, topic: `lost/${i}`, payload: new Uint8Array(0), publisher: '', stamp }
      seeker.messages.apply({ ...entry, absentBytes: 500 })
    }
    const lacking = seeker.placement.misplacedCount
    assert(lacking > 32, 'more than are looked for at once')
    await advance(10 * 60_000)
    const rounds = seeker.placement.fetches.stats.missing / lacking
    assert(rounds > 3 && rounds < 15, `${rounds} rounds in ten minutes`)
  })

  it('are rejected, closing the link, if a frame declares an invalid payload length or offers too many topics', async () => {
    const [liar, victim] = nodes as [RetainedNode, RetainedNode]
    const stamp = { time: 5, origin: liar.incarnation }
    const publication = { qos: 1, retain: true, properties: undefined, expiresAtMs: undefined } as const
    const publish = (payload: string): Uint8Array => {
      const parts = { ...publication, topic: 'lie', payload: Buffer.from(payload), publisher: '', stamp }
      const frame = encodePublish(parts)
      stampPublish(frame, 1, 0)
      return frame
    }
    const frames = [
      { type: 'large', payloadBytes: limits.packetBytesMax + 1, publish: publish('') },
      { type: 'large', payloadBytes: 0, publish: publish('') },
      { type: 'large', payloadBytes: 500, publish: publish('and a payload') },
      { type: 'offer', versions: Array.from({ length: 300 }, (_, i) => ({ topic: `t/${i}`, stamp })) },
    ] as const
    for (const [i, frame] of frames.entries()) {
      await until({ advance }, 'a link', () => liar.transport.isUp(victim.nodeId))
      liar.transport.send(victim.nodeId, 'retained', encodeRetainedFrame(frame))
      await advance(5)
      assert.equal(victim.channelStats.rejected, i + 1)
      assert(!liar.transport.isUp(victim.nodeId))
    }
    assert.equal(victim.messages.entryCount, 0)
  })

  it('are ignored if a peer sends them without being asked', async () => {
    publish(holders[0] as RetainedNode, TOPIC, LARGE)
    await advance(2 * DIGEST_MS)
    const [liar] = holders as [RetainedNode]
    const [victim] = others as [RetainedNode]
    victim.placement.cache.delete(TOPIC)
    const stamp = victim.messages.entryOf(TOPIC)?.stamp ?? { time: 0, origin: 0 }
    const payload = Buffer.from('z'.repeat(LARGE.length))
    liar.transport.send(
      victim.nodeId,
      'retained',
      encodeRetainedFrame({ type: 'payload', topic: TOPIC, stamp, payload }),
    )
    await advance(5)
    assert.equal(victim.placement.cache.byteCount, 0)
    assert.equal(await read(victim, TOPIC), LARGE)
  })
})
