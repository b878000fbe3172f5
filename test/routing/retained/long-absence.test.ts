import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import {
  decodeCoverage,
  encodeCoverage,
  IMPORTED_COVERAGE,
  union,
} from '../../../core/retained/retained-coverage.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { StoreRetainedJournal } from '../../../src/storage/store-retained-journal.ts'
import { FaultFreeMesh } from '../../support/simulated/fault-free-mesh.ts'
import { DIGEST_MS, meet, NOW_MS, RetainedNode } from '../support/retained-node.ts'

const TTL_MS = 30_000

describe('retained messages after an absence that outlasts tombstones', () => {
  let clock: VirtualClock
  let network: FaultFreeMesh
  let running: Map<string, RetainedNode>
  let disks: Map<string, Map<string, Uint8Array>>
  let incarnation: number

  beforeEach(reset)

  function reset(): void {
    clock = new VirtualClock()
    network = new FaultFreeMesh(clock)
    running = new Map()
    disks = new Map()
    incarnation = 0
  }

  const node = (name: string): RetainedNode => running.get(name) as RetainedNode
  const settle = (): Promise<void> => clock.advance(4 * DIGEST_MS)

  /** Starts the nodes together, each on its previous disk if it has one. */
  async function start(...names: string[]): Promise<void> {
    for (const name of names) {
      const options = { retainedTombstoneTtlMs: TTL_MS }
      const started = new RetainedNode(clock, network, name, ++incarnation, disks.get(name), options)
      await Promise.all([started.restore(), clock.advance(10)])
      disks.set(name, started.disk)
      running.set(name, started)
    }
    meet([...running.values()])
    await settle()
  }

  async function kill(...names: string[]): Promise<void> {
    await clock.advance(10)
    for (const name of names) {
      node(name).kill()
      running.delete(name)
    }
    meet([...running.values()])
    await clock.advance(100)
  }

  /** Publishes on a node; the message reaches every running node. */
  function publish(name: string, topic: string, payload: string): void {
    node(name).publish(
      topic,
      payload,
      undefined,
      [...running.values()].filter(other => other !== node(name)),
    )
  }

  /** The nodes also forget the dropped tombstones, so that only their coverage can show a deletion. */
  async function outlastTombstones(): Promise<void> {
    await clock.advance(TTL_MS + DIGEST_MS)
    for (const { messages } of running.values()) {
      messages.sweep()
      messages.tombstones.expireDropped(Infinity)
    }
  }

  async function startWithData(...names: [string, ...string[]]): Promise<void> {
    await start(...names)
    publish(names[0], 'deleted', 'value')
    publish(names[0], 'kept', 'value')
  }

  function assertAllHave(expected: Record<string, string>): void {
    for (const [name, { contents }] of running) assert.deepEqual(contents, expected, name)
  }

  it('survive a full shutdown, whether the nodes return together or one by one', async () => {
    await startWithData('a', 'b', 'c')
    publish('a', 'deleted', '')
    await kill('a', 'b', 'c')
    await outlastTombstones()
    await start('a', 'b', 'c')
    assertAllHave({ kept: 'value' })
    await kill('a', 'b', 'c')
    for (const name of ['c', 'a', 'b']) {
      await outlastTombstones()
      await start(name)
      assertAllHave({ kept: 'value' })
    }
  })

  it('survive if an empty node starts first, runs alone and forgets deletions of its own', async () => {
    await startWithData('a', 'b')
    await kill('a', 'b')
    await start('new')
    publish('new', 'own', 'value')
    publish('new', 'brief', 'value')
    publish('new', 'brief', '')
    await outlastTombstones()
    await start('a', 'b')
    assertAllHave({ deleted: 'value', kept: 'value', own: 'value' })
  })

  it('stay deleted when a node returns to a running peer', async () => {
    await startWithData('a', 'away')
    await kill('away')
    publish('a', 'deleted', '')
    await outlastTombstones()
    await start('away')
    assertAllHave({ kept: 'value' })
  })

  it('stay deleted if the peer crashed before its coverage had reached the deletion', async () => {
    await startWithData('a', 'away')
    await settle()
    // Outstanding batches end the coverage of both nodes here.
    for (const { messages } of running.values()) messages.coverage.limitTo(NOW_MS + clock.now())
    await kill('away')
    publish('a', 'deleted', '')
    await kill('a')
    await outlastTombstones()
    await start('a')
    await outlastTombstones()
    await start('away')
    assertAllHave({ kept: 'value' })
  })

  /** Publishes a message at a time that no node covers, as while most members are unreachable. */
  async function publishInGap(name: string, topic: string): Promise<void> {
    for (const { messages } of running.values()) messages.coverage.skipTo(NOW_MS + clock.now() + DIGEST_MS)
    await clock.advance(DIGEST_MS / 2)
    publish(name, topic, 'value')
    await settle()
  }

  it('stay deleted if they date from a gap in the coverage, and the returning node then fails', async () => {
    await start('a', 'away')
    await publishInGap('a', 'deleted')
    await kill('away')
    publish('a', 'deleted', '')
    await outlastTombstones()
    await start('away')
    assertAllHave({})
  })

  it('stay deleted if they date from a gap in the coverage, and all nodes then fail', async () => {
    await start('a', 'away')
    await publishInGap('a', 'deleted')
    await clock.advance(2 * DIGEST_MS)
    publish('a', 'kept', 'value')
    await kill('a', 'away')
    await start('a')
    publish('a', 'deleted', '')
    await outlastTombstones()
    await start('away')
    assertAllHave({ kept: 'value' })
  })

  it('survive if they date from a gap in the coverage, and arrived long after the only peer had failed', async () => {
    await start('a', 'last', 'origin')
    for (const { messages } of running.values()) messages.coverage.skipTo(NOW_MS + clock.now() + DIGEST_MS)
    await clock.advance(DIGEST_MS / 2)
    node('origin').publish('own', 'value')
    await kill('origin')
    await settle()
    await kill('a')
    await outlastTombstones()
    await start('origin')
    await kill('origin', 'last')
    await start('a')
    publish('a', 'deleted', '')
    await outlastTombstones()
    await start('last')
    assertAllHave({ own: 'value' })
  })

  it('stay deleted if the returning node starts first, restarts and takes messages of its own', async () => {
    await startWithData('a', 'away')
    await kill('away')
    publish('a', 'deleted', '')
    await outlastTombstones()
    await kill('a')
    await start('away')
    await kill('away')
    await start('away')
    publish('away', 'own', 'value')
    await outlastTombstones()
    await start('a')
    assertAllHave({ kept: 'value', own: 'value' })
  })

  it('stay deleted if the tombstone expires during a full shutdown', async () => {
    await startWithData('a', 'away')
    await kill('away')
    publish('a', 'deleted', '')
    await kill('a')
    await outlastTombstones()
    await start('a')
    node('a').messages.sweep()
    await start('away')
    assertAllHave({ kept: 'value' })
  })

  it('stay deleted if the tombstone is dropped at any moment of the first comparison', async () => {
    for (let delayMs = 0; delayMs < 40; delayMs++) {
      reset()
      await startWithData('a', 'away')
      await kill('away')
      publish('a', 'deleted', '')
      await kill('a')
      await outlastTombstones()
      await start('a')
      clock.schedule(delayMs, () => node('a').messages.sweep())
      await start('away')
      assertAllHave({ kept: 'value' })
    }
  })

  it('stay deleted if a new node meets the returning node and an informed one at the same time', async () => {
    await startWithData('informed', 'away')
    await kill('away')
    publish('informed', 'deleted', '')
    await outlastTombstones()
    await kill('informed')
    await start('away', 'new', 'informed')
    assertAllHave({ kept: 'value' })
  })

  it('stay deleted when an outbox delivers the deleted message to the returning node', async () => {
    await start('a', 'away')
    await kill('away')
    publish('a', 'deleted', 'value')
    const { stamp } = node('a').messages.entryOf('deleted') as RetainedEntry
    const spooled = {
      ...(node('a').messages.match('deleted')[0] as RetainedEntry).whole,
      stamp,
    } as RetainedEntry
    publish('a', 'deleted', '')
    await outlastTombstones()
    await start('away')
    node('away').messages.applyForwarded(spooled)
    await settle()
    assertAllHave({})
  })

  it('stay deleted when an outbox delivers the deleted message to a node that was cut off', async () => {
    await start('a', 'away')
    const [a, away] = [node('a'), node('away')]
    away.isReceiving = false
    await settle()
    a.publish('deleted', 'value')
    const spooled = a.messages.entryOf('deleted')?.whole as RetainedEntry
    a.publish('deleted', '')
    await outlastTombstones()
    away.isReceiving = true
    away.messages.applyForwarded(spooled)
    await settle()
    assertAllHave({})
  })

  it('stay deleted when a congested link delivers the deleted message to a node that was never absent', async () => {
    await start('a', 'b')
    publish('a', 'deleted', 'value')
    const delayed = node('a').messages.entryOf('deleted')?.whole as RetainedEntry
    publish('a', 'deleted', '')
    await outlastTombstones()
    node('b').messages.applyForwarded(delayed, node('b').sync)
    await settle()
    assertAllHave({})
  })

  it('survive if the forward from a node that was cut off arrives after the comparison', async () => {
    await start('a', 'away')
    const [a, away] = [node('a'), node('away')]
    away.isReceiving = false
    for (const alone of [a, away]) meet([alone])
    await settle()
    away.publish('own', 'value')
    const spooled = away.messages.entryOf('own')?.whole as RetainedEntry
    await settle()
    a.publish('deleted', '')
    await outlastTombstones()
    away.isReceiving = true
    meet([a, away])
    await settle()
    a.messages.applyForwarded(spooled, a.sync)
    await settle()
    assertAllHave({ own: 'value' })
  })

  it('survive if only the returning node ever had them', async () => {
    await startWithData('a', 'last')
    await kill('a')
    await clock.advance(DIGEST_MS)
    publish('last', 'own', 'value')
    await kill('last')
    await start('a')
    publish('a', 'deleted', '')
    await outlastTombstones()
    await start('last')
    assertAllHave({ kept: 'value', own: 'value' })
  })

  it('survive if the only peer lacked the space for them', async () => {
    await startWithData('full', 'away')
    await settle()
    node('full').room.isFull = true
    publish('away', 'refused', 'value')
    await settle()
    await kill('away')
    node('full').room.isFull = false
    publish('full', 'deleted', '')
    await outlastTombstones()
    await start('away')
    assertAllHave({ kept: 'value', refused: 'value' })
  })

  it('survive on both sides when data from another cluster is imported', async () => {
    await start('member')
    const foreign = new RetainedNode(clock, new FaultFreeMesh(clock), 'foreign', 99)
    await settle()
    foreign.publish('imported', 'value')
    publish('member', 'kept', 'value')
    await settle()
    foreign.kill()
    const store = new MemoryStore({ clock, entries: foreign.disk })
    new StoreRetainedJournal(new JournalWriter(store)).saveCoverage(IMPORTED_COVERAGE)
    disks.set('foreign', foreign.disk)
    publish('member', 'deleted', 'value')
    publish('member', 'deleted', '')
    await outlastTombstones()
    await start('foreign')
    assertAllHave({ imported: 'value', kept: 'value' })
  })

  it('converge on the last change of each topic, in any schedule of starts, stops and long pauses', async function () {
    this.timeout(120_000)
    const name = fc.constantFrom('a', 'b', 'c', 'd')
    const step = fc.oneof(
      fc.record({ toggle: name }),
      fc.record({ toggle: name }),
      fc.record({ create: fc.constant(true) }),
      fc.record({ remove: fc.nat() }),
      fc.record({ wait: fc.constant(true) }),
    )
    const property = fc.property(fc.array(step, { maxLength: 25, size: 'max' }), async steps => {
      reset()
      const expected = new Set<string>()
      for (const [index, next] of steps.entries()) {
        const [first] = running.keys()
        if ('toggle' in next) await (running.has(next.toggle) ? kill(next.toggle) : start(next.toggle))
        else if ('wait' in next) await outlastTombstones()
        else if (first !== undefined && 'create' in next) {
          publish(first, `t${index}`, 'value')
          expected.add(`t${index}`)
        } else if (first !== undefined && 'remove' in next) {
          const topics = Object.keys(node(first).contents)
          const topic = topics[next.remove % topics.length]
          if (topic !== undefined && expected.delete(topic)) publish(first, topic, '')
        }
      }
      await start(...['a', 'b', 'c', 'd'].filter(each => !running.has(each)))
      assertAllHave(Object.fromEntries([...expected].map(topic => [topic, 'value'])))
    })
    await fc.assert(property, { numRuns: 30 })
  })
})

describe('the coverage of retained messages', () => {
  it('keeps at most 64 periods, by closing the shortest gaps', () => {
    const periods = Array.from(
      { length: 65 },
      (_, index) => [100 * index, 100 * index + (index === 7 ? 99 : 1)] as const,
    )
    const merged = union(periods, [])
    assert.deepEqual([merged.length, merged[7]], [64, [700, 801]])
  })

  it('is decoded as it was encoded, and refused if its periods are out of order or not numbers', () => {
    const coverage = {
      periods: [
        [1, 2],
        [5, 9],
      ],
      forgottenMs: 6,
      joinedMs: Infinity,
    } as const
    assert.deepEqual(decodeCoverage(encodeCoverage(coverage)), coverage)
    for (const period of [
      [2, 1],
      [NaN, 1],
      [-1, 1],
    ] as const)
      assert.equal(decodeCoverage(encodeCoverage({ ...coverage, periods: [period] })), undefined)
  })
})
