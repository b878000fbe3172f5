import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import type { StoreOperation } from '../../../core/ports/storage/store.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { ReplicaFeed } from '../../../src/storage/replication/replica-feed.ts'
import { ReplicaResync } from '../../../src/storage/replication/replica-resync.ts'
import { Replica } from '../../../src/storage/replication/replica.ts'
import { ReplicatedStore } from '../../../src/storage/replication/replicated-store.ts'
import {
  decodeReplicationFrame,
  encodeOperations,
  type ReplicationFrame,
} from '../../../src/storage/replication/replication-frames.ts'
import { silentLogger as logger } from '../../support/silent-logger.ts'

const MIB = 1024 * 1024
const keyOf = (row: number): string => `session/${String(row).padStart(6, '0')}`
const puts = (first: number, count: number, value = Buffer.from('x')): StoreOperation[] =>
  Array.from({ length: count }, (_, i) => ({ type: 'put', key: keyOf(first + i), value }))

/** A store whose commits a test can stall. */
class Disk extends MemoryStore {
  readonly rows: Map<string, Uint8Array>
  readonly batchSizes: number[] = []
  /** While it is set, it collects the commits that are due. */
  stalled: (() => void)[] | undefined

  constructor(rows = new Map<string, Uint8Array>()) {
    super({
      clock: { defer: task => this.#defer(task) },
      entries: rows,
    })
    this.rows = rows
  }

  #defer(commit: () => void): void {
    if (this.stalled === undefined) queueMicrotask(commit)
    else this.stalled.push(commit)
  }

  override append(batch: readonly StoreOperation[]): number {
    this.batchSizes.push(batch.length)
    return super.append(batch)
  }

  /** Like LevelDB, it returns few rows if they are large. */
  override async page(from: string, to: string, max: number) {
    let bytes = 0
    return (await super.page(from, to, max)).filter(
      ([, value]) => (bytes += value.length) - value.length < MIB,
    )
  }

  resume(): void {
    const commits = this.stalled ?? []
    this.stalled = undefined
    for (const commit of commits) commit()
  }
}

/** An owner and its replica, connected by a link without delay. */
class Pair {
  readonly disk = new Disk()
  readonly store = new ReplicatedStore(new Disk())
  readonly feed: ReplicaFeed
  replica!: Replica
  readonly sent: ReplicationFrame[] = []
  readonly failures: string[] = []
  /** While it is set, the resync pauses after each step. */
  overload: PromiseWithResolvers<void> | undefined

  constructor(backlogBytesMax = 64 * MIB) {
    this.feed = new ReplicaFeed('host', {
      store: this.store,
      logger,
      incarnation: 1,
      backlogBytesMax,
      integrity: { verifyScan: scan => scan() },
      shedding: { backgroundTurn: async () => this.overload?.promise },
      transport: {
        send: (_to, _channel, bytes) => {
          const frame = decodeReplicationFrame(bytes) as ReplicationFrame
          this.sent.push(frame)
          queueMicrotask(() => this.replica.take(1, frame))
          return true
        },
        disconnect: (_from, reason) => void this.failures.push(reason),
      },
      isRequired: () => false,
      onConfirmed: () => undefined,
    })
    this.store.replicateTo(
      {
        confirmed: Infinity,
        takesGroup: true,
        take: ({ number, operations }) => {
          const frames = encodeOperations('group', number, operations)
          this.feed.take({ number, frames, bytes: frames.reduce((sum, { length }) => sum + length, 0) })
        },
        onWritten: () => undefined,
      },
      { defer: queueMicrotask },
    )
  }

  async link(): Promise<void> {
    const options = { random: new SeededRandom(1), machineRun: '', changesBytesMax: MIB }
    this.replica ??= await Replica.open(this.disk, options)
    this.replica.linked({
      reply: bytes => {
        const frame = decodeReplicationFrame(bytes)
        if (frame?.type === 'state') this.feed.onState(frame, undefined)
        else if (frame?.type === 'need') this.feed.onNeed(frame.keys)
      },
      fail: reason => void this.failures.push(reason),
    })
    this.feed.linkUp()
    await setImmediate()
  }

  async write(operations: readonly StoreOperation[]): Promise<void> {
    this.store.append(operations)
    await setImmediate()
  }

  /** Writes `count` groups of 1 MiB. */
  async writeLarge(count: number): Promise<void> {
    const value = Buffer.alloc(MIB)
    for (let group = 0; group < count; group++) await this.write(puts(900_000 + group, 1, value))
  }

  countOf(type: ReplicationFrame['type']): number {
    return this.sent.filter(frame => frame.type === type).length
  }

  assertInSync(): void {
    assert.equal(this.replica.position?.number, this.store.appended)
  }
}

describe('replication of a long backlog', function () {
  this.timeout(60_000)

  it('deletes the rows that the owner no longer has in small batches', async () => {
    const pair = new Pair()
    pair.disk.append(puts(0, 30_000))
    await pair.link()
    assert.deepEqual([...pair.disk.rows.keys()].sort(), ['copy', 'copy-disk'])
    const largest = Math.max(...pair.disk.batchSizes.slice(1))
    assert.ok(largest < 10_000, `a batch of ${largest} rows`)
    pair.assertInSync()
  })

  it('sends large rows a few at a time, and no faster than the replica writes them', async () => {
    const pair = new Pair()
    await pair.write(puts(0, 100, Buffer.alloc(MIB / 4)))
    pair.overload = Promise.withResolvers()
    await pair.link()
    pair.disk.stalled = []
    pair.overload.resolve()
    await setImmediate()
    assert.ok(pair.countOf('rows') < 30, `${pair.countOf('rows')} of 100 rows were sent`)
    pair.disk.resume()
    await setImmediate()
    assert.equal(pair.countOf('rows'), 100)
    pair.assertInSync()
  })

  it('does not keep the groups that it has sent during a resync', async () => {
    const pair = new Pair()
    await pair.write(puts(0, 3000))
    pair.overload = Promise.withResolvers()
    await pair.link()
    await pair.writeLarge(3)
    assert.equal(pair.feed.backlogBytes, 0)
    pair.overload.resolve()
    await setImmediate()
    assert.equal(pair.disk.rows.size, 3003 + 2)
    pair.assertInSync()
  })

  it('lets a lagging replica catch up at the pace of its disk', async () => {
    const pair = new Pair()
    await pair.link()
    pair.disk.stalled = []
    await pair.writeLarge(20)
    assert.ok(pair.countOf('group') < 10, `${pair.countOf('group')} MiB wait on the replica host`)
    pair.disk.resume()
    await setImmediate()
    assert.deepEqual([pair.countOf('compare'), pair.failures], [1, []])
    pair.assertInSync()
  })

  it('ends a resync whose groups pile up behind a stalled disk', async () => {
    const pair = new Pair()
    await pair.write(puts(0, 3000))
    pair.overload = Promise.withResolvers()
    await pair.link()
    pair.disk.stalled = []
    await pair.writeLarge(70)
    assert.match(pair.failures[0] ?? '', /cannot keep up/)
  })

  it('remembers only the keys of recent groups, which an index row may predate', async () => {
    const resync = new ReplicaResync(new Disk(), async () => undefined)
    let row = 0
    /** Notes a group of 20,000 new keys, and compares one more index row. */
    const step = async (): Promise<void> => {
      resync.note(row + 1, puts(100_000 + 20_000 * row, 20_000))
      resync.changes()
      await resync.match([{ key: keyOf(row++), fingerprint: 0n }], false)
    }
    for (let steps = 0; steps < 12; steps++) await step()
    const firstKeys = [0, 8, 9, 10, 11].map(group => keyOf(100_000 + 20_000 * group))
    const needed = await resync.match(
      firstKeys.map(key => ({ key, fingerprint: 0n })),
      true,
    )
    assert.deepEqual(needed, firstKeys.slice(0, 1))
  })
})
