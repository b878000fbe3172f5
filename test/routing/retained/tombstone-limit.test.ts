import assert from 'node:assert/strict'
import { limits } from '../../../core/limits.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { FaultFreeMesh } from '../../support/simulated/fault-free-mesh.ts'
import { DIGEST_MS, meet, RetainedNode } from '../support/retained-node.ts'

/** A tombstone takes 1,000 bytes, so ten fit. */
const BYTES_MAX = 10_000
const topicOf = (job: number): string => `jobs/${job}/`.padEnd(900, 'x')

describe('the memory limit of retained tombstones', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let incarnation: number

  beforeEach(() => {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    incarnation = 0
  })

  async function start(
    name: string,
    disk?: RetainedNode['disk'],
    bytesMax = BYTES_MAX,
  ): Promise<RetainedNode> {
    const options = { retainedTombstoneBytesMax: bytesMax }
    const node = new RetainedNode(clock, network, name, ++incarnation, disk, options)
    await Promise.all([node.restore(), clock.advance(10)])
    return node
  }

  async function join(...nodes: RetainedNode[]): Promise<void> {
    meet(nodes)
    await clock.advance(4 * DIGEST_MS)
  }

  /** Sets and clears one topic per second. */
  async function runJobs(count: number, node: RetainedNode, ...peers: RetainedNode[]): Promise<void> {
    for (let job = 0; job < count; job++) {
      node.publish(topicOf(job), 'running', undefined, peers)
      node.publish(topicOf(job), '', undefined, peers)
      await clock.advance(1000)
    }
  }

  async function sweep(afterMs: number, ...nodes: RetainedNode[]): Promise<void> {
    await clock.advance(afterMs)
    for (const { messages } of nodes) messages.sweep()
    await clock.advance(100)
  }

  const rowsOf = ({ disk }: RetainedNode): string[] =>
    [...disk.keys()].filter(key => key.startsWith('retained/')).sort()
  const rowsFor = (first: number, count: number): string[] =>
    Array.from({ length: count }, (_, index) => `retained/${topicOf(first + index)}`).sort()

  it('evicts the oldest tombstones from memory and disk, but spares recent ones', async () => {
    const node = await start('a')
    await runJobs(25, node)
    await sweep(0, node)
    assert.equal(node.messages.tombstones.size, 25)
    await sweep(limits.retainedTombstoneMsMin, node)
    assert.deepEqual(rowsOf(node), rowsFor(15, 10))
    const { size, byteCount, evictedCount } = node.messages.tombstones
    assert.deepEqual({ size, byteCount, evictedCount }, { size: 10, byteCount: BYTES_MAX, evictedCount: 15 })
  })

  it('bounds a burst without waiting for the next sweep', async () => {
    const node = await start('a')
    for (let job = 0; job < 200; job++) {
      node.publish(topicOf(job), '')
      await clock.advance(100)
      assert(node.messages.tombstones.byteCount <= 4 * BYTES_MAX + 1000)
    }
  })

  it('applies to the tombstones of expired messages', async () => {
    const node = await start('a')
    for (let job = 0; job < 15; job++) {
      node.publish(topicOf(job), 'running', 1)
      await clock.advance(1000)
    }
    await sweep(limits.retainedTombstoneMsMin, node)
    assert.deepEqual(rowsOf(node), rowsFor(5, 10))
    assert.equal(node.messages.entryOf(topicOf(14))?.isExpiry, true)
  })

  it('evicts stored tombstones by age, although they load in key order', async () => {
    const before = await start('a', undefined, Infinity)
    await runJobs(25, before)
    before.kill()
    const node = await start('a', before.disk)
    await sweep(limits.retainedTombstoneMsMin, node)
    assert.deepEqual(rowsOf(node), rowsFor(15, 10))
  })

  it('evicts the same tombstones on all nodes, even if one lacks a recent deletion', async () => {
    const [a, b] = [await start('a'), await start('b')]
    await join(a, b)
    await runJobs(25, a, b)
    await clock.advance(limits.retainedTombstoneMsMin)
    a.publish(topicOf(99), '')
    await sweep(0, a, b)
    b.messages.apply(a.messages.entryOf(topicOf(99)) ?? assert.fail())
    assert.equal(a.messages.tombstones.size, 11)
    assert.equal(a.messages.checksum, b.messages.checksum)
  })

  it('lets no deleted message return with a node that was offline, even after a restart', async () => {
    const [first, away] = [await start('a'), await start('away')]
    await join(first, away)
    for (const topic of ['deleted', 'kept']) first.publish(topic, 'value', undefined, [away])
    await clock.advance(2 * DIGEST_MS)
    away.kill()
    await join(first)
    first.publish('deleted', '')
    await runJobs(25, first)
    await sweep(limits.retainedTombstoneMsMin, first)
    assert.equal(first.messages.entryOf('deleted'), undefined)
    first.kill()
    const nodes = [await start('a', first.disk), await start('away', away.disk)]
    await join(...nodes)
    for (const { contents } of nodes) assert.deepEqual(contents, { kept: 'value' })
  })
})
