import assert from 'node:assert/strict'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { CrashDisk } from '../../../sim/world/crash-disk.ts'
import { Volume } from '../../../sim/world/volume.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { Stage } from '../support/queue-stage.ts'

describe('CrashDisk', () => {
  const value = (text: string): Uint8Array => new TextEncoder().encode(text)
  let clock: VirtualClock
  let disk: CrashDisk

  beforeEach(async () => {
    clock = new VirtualClock()
    disk = new CrashDisk(new SeededRandom(1))
    disk.open(clock).append([{ type: 'put', key: 'k', value: value('as written') }])
    await clock.advance(1000)
  })

  it('reports damage after a bit flip until the flip is undone', () => {
    const undoFlip = disk.flipBit()
    assert.equal(disk.isDamaged, true)
    assert.notDeepEqual(disk.entries.get('k'), value('as written'))
    undoFlip()
    assert.equal(disk.isDamaged, false)
    assert.deepEqual(disk.entries.get('k'), value('as written'))
  })

  it('stops reporting damage once the flipped record is overwritten or deleted, and ignores a later undo', async () => {
    const undoFlip = disk.flipBit()
    const store = disk.open(clock)
    store.append([{ type: 'put', key: 'k', value: value('new') }])
    await clock.advance(1000)
    assert.equal(disk.isDamaged, false)
    undoFlip()
    assert.deepEqual(disk.entries.get('k'), value('new'))
    disk.flipBit()
    store.append([{ type: 'del', key: 'k' }])
    await clock.advance(1000)
    assert.equal(disk.isDamaged, false)
  })

  it('closes after a failed write without an error, as the store in LevelDB does', async () => {
    const store = disk.open(clock)
    disk.isFull = true
    store.append([{ type: 'del', key: 'k' }])
    await clock.advance(1000)
    await assert.rejects(store.flush(), /no space left/)
    await assert.doesNotReject(store.close())
  })

  it('loses a committed batch written 50 ms before a power cut, but keeps one written 250 ms before', async () => {
    const store = disk.open(clock)
    store.append([{ type: 'put', key: 'synced', value: value('1') }])
    await clock.advance(200)
    store.append([
      { type: 'del', key: 'k' },
      { type: 'put', key: 'unsynced', value: value('2') },
    ])
    await clock.advance(50)
    assert.equal(store.committed, 2)
    disk.cutPower()
    assert.deepEqual([...disk.entries.keys()].sort(), ['k', 'synced'])
  })

  it('completes no write or read while its volume hangs, and all of them afterwards', async () => {
    const store = disk.open(clock)
    store.append([{ type: 'del', key: 'k' }])
    disk.volume.hang('reads and writes')
    store.append([{ type: 'put', key: 'later', value: value('1') }])
    let isRead = false
    void store.get('k').then(() => (isRead = true))
    await clock.advance(600_000)
    assert.deepEqual([store.committed, isRead, [...disk.entries.keys()]], [0, false, ['k']])
    disk.volume.resume()
    await clock.advance(100)
    assert.deepEqual([store.committed, isRead, [...disk.entries.keys()]], [2, true, ['later']])
  })

  it('computes the trailer of an atomic write when that write begins', async () => {
    const store = new CrashDisk(new SeededRandom(1), undefined, new Volume(true)).open(clock)
    const writes: string[] = []
    store.addWriteTrailer((upTo, operations) => {
      writes.push(`${upTo}: ${operations.map(({ key }) => key).join()}`)
      return []
    })
    store.append([{ type: 'del', key: 'a' }])
    await clock.advance(0.1)
    for (const key of ['b', 'c']) store.append([{ type: 'del', key }])
    assert.deepEqual(writes, ['1: a'])
    await clock.advance(100)
    assert.deepEqual([store.committed, writes], [3, ['1: a', '3: b,c']])
  })

  it('does not keep the links of a stopping node open while its volume hangs', async () => {
    const world = await ClusterWorld.start(1, { nodes: 2 })
    await world.subscribe('subscriber', 'node-0', 't')
    const node = world.node('node-0')
    // The peer must not close the link on seeing the node leave.
    world.node('node-1').setWatching(false)
    node.disk.volume.hang()
    node.restart()
    await world.clock.advance(15_000)
    assert.equal(node.isRunning, true)
    assert.equal(world.node('node-1').broker?.unlinked.length, 1)
  })

  it('does not make the trace of a replicated cluster depend on earlier runs in the thread', async () => {
    const traceHash = async (): Promise<string> => {
      const { world } = new Stage(2)
      for (const node of world.nodes) node.boot()
      await world.clock.advance(5000)
      return world.trace.hash
    }
    assert.equal(await traceHash(), await traceHash())
  })
})
