import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { CrashDisk } from '../../sim/world/crash-disk.ts'
import type { RetainedEntry } from '../../core/ports/retained.ts'
import { isAbsent, isTombstone, payloadBytesOf } from '../../core/retained/retained-entry.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { storeJournals } from '../../src/storage/store-journals.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { retainedMessage, RetainedStore } from '../mqtt/support/retained-store.ts'
import { silentLogger } from '../support/silent-logger.ts'

const ENTRIES_MIN = 10
/** Small, so that changes wait in a backlog while earlier ones are written. */
const BUDGET = { operations: 40, bytes: 100_000 }

function metadataOf(entry: RetainedEntry): unknown {
  const { topic, qos, stamp, properties } = entry
  // A tombstone's expiry is calculated again at startup.
  const expiresAtMs = isTombstone(entry) ? undefined : entry.expiresAtMs
  return [
    topic,
    qos,
    stamp,
    expiresAtMs,
    properties && [...properties],
    payloadBytesOf(entry),
    isAbsent(entry),
  ]
}

async function assertEqualsJournal({ journal, messages }: RetainedStore): Promise<void> {
  let count = 0
  for await (const row of journal.load()) {
    assert.deepEqual(metadataOf(messages.entryOf(row.topic) ?? assert.fail(row.topic)), metadataOf(row))
    count++
  }
  assert.equal(messages.entryCount, count)
}

describe('the checkpoint of the retained index', function () {
  this.timeout(60_000)
  let clock: VirtualClock
  let random: SeededRandom
  let disk: CrashDisk
  let node: RetainedStore

  const open = (): RetainedStore => new RetainedStore(clock, disk.open(clock), ENTRIES_MIN, BUDGET)
  const segments = (): string[] =>
    [...disk.entries.keys()].filter(key => key.startsWith('retained-index/')).sort()

  /** Also replaces the clock, so that the crashed node's timers never fire. */
  async function crash(): Promise<void> {
    const nowMs = clock.now()
    disk.crash()
    clock = new VirtualClock()
    await clock.advance(nowMs)
  }

  async function restart(): Promise<void> {
    await crash()
    node = await open().restore()
  }

  async function fill(count: number): Promise<void> {
    for (let i = 0; i < count; i++) node.messages.publish(retainedMessage(`é/${i}`, `value ${i}`))
    await clock.advance(1000)
  }

  function changeRandomly(topicCount: number): void {
    const topic = `é/${random.uint32() % topicCount}`
    const kind = random.uint32() % 6
    const more = { qos: 2, properties: Uint8Array.of(1, 1), expiresAtMs: clock.wallNow() + 1e6 } as const
    const known = node.messages.entryOf(topic)
    if (kind === 0) node.messages.discard(topic)
    else if (kind === 1 && known !== undefined) node.messages.release(topic, known.stamp)
    else
      node.messages.publish(retainedMessage(topic, 'x'.repeat(random.uint32() % 4), kind === 2 ? more : {}))
  }

  beforeEach(async () => {
    clock = new VirtualClock()
    random = new SeededRandom(1)
    disk = new CrashDisk(random)
    await restart()
  })

  it('is not written for a small store', async () => {
    await fill(ENTRIES_MIN - 1)
    await restart()
    assert.deepEqual([segments(), node.warnings, node.messages.count], [[], [], ENTRIES_MIN - 1])
  })

  it('restores the index and its checksum without reading payloads', async () => {
    await fill(50)
    const { checksum, byteCount } = node.messages
    await restart()
    assert.deepEqual(
      [node.journal.hasReadAllRows, node.messages.checksum, node.messages.byteCount],
      [false, checksum, byteCount],
    )
    assert.equal(await node.payloadOf('é/7'), 'value 7')
  })

  for (const [topicCount, rounds] of [
    [30, 100],
    [1200, 12],
  ] as const)
    it(`equals the journal of ${topicCount} topics after crashes during changes and compactions`, async () => {
      await fill(topicCount)
      for (let round = 0; round < rounds; round++) {
        for (let burst = random.uint32() % 12; burst >= 0; burst--) {
          await clock.advance(1)
          for (let i = random.uint32() % 60; i >= 0; i--) changeRandomly(topicCount)
        }
        await restart()
        assert.equal(node.journal.hasReadAllRows, false)
        await assertEqualsJournal(node)
      }
    })

  it('stays bounded under constant updates', async () => {
    for (let round = 0; round < 50; round++) await fill(20)
    assert(segments().length < 40, `${segments().length} segments`)
  })

  it('is completed while topics are added at a high rate', async () => {
    for (let round = 0; round < 6; round++) {
      for (let i = 0; i < 1200; i++) node.messages.publish(retainedMessage(`${round}/${i}`, 'x'))
      const { store } = node
      for (const { appended } = store; store.committed < appended;) await clock.advance(0.25)
    }
    assert(disk.entries.has('retained-index'))
  })

  it('survives a start that fails during the load', async () => {
    await fill(50)
    await crash()
    await assert.rejects(open().messages.restore(() => assert.fail('out of memory')))
    await clock.advance(100)
    await restart()
    assert.deepEqual([node.journal.hasReadAllRows, node.messages.count], [false, 50])
  })

  const truncate = (key = ''): unknown =>
    disk.entries.set(key, (disk.entries.get(key) ?? assert.fail()).subarray(0, 9))
  for (const [fault, damage] of Object.entries({
    'its head is truncated': () => truncate('retained-index'),
    'a segment is truncated': () => truncate(segments()[0]),
    'its first segment is missing': () => disk.entries.delete(segments()[0] as string),
    'its last segment is missing': () => disk.entries.delete(segments().at(-1) as string),
  }))
    it(`is rebuilt from the journal if ${fault}`, async () => {
      await fill(50)
      damage()
      await restart()
      assert.deepEqual([node.warnings, node.messages.count], [['retained.checkpoint-discarded'], 50])
      await clock.advance(1000)
      await restart()
      assert.deepEqual([node.journal.hasReadAllRows, node.warnings], [false, []])
      await assertEqualsJournal(node)
    })

  it('lets a node with a corrupt payload start and serve all others', async () => {
    await fill(50)
    truncate('retained/é/2')
    await restart()
    const payloads = await Promise.all([1, 2, 3].map(i => node.payloadOf(`é/${i}`)))
    assert.deepEqual(payloads, ['value 1', undefined, 'value 3'])
  })

  it('is created for an existing LevelDB, and rebuilt after a program without checkpoints has changed the journal', async () => {
    const dir = await mkdtemp(join(tmpdir(), 'grapevine-checkpoint-'))
    const options = { dir, sync: 'never', syncIntervalMs: 100, clock: new SystemClock() } as const
    try {
      for (const payload of ['first', 'the second']) {
        const plain = await LevelStore.open(options)
        const { retainedJournal } = storeJournals(plain, silentLogger)
        for (let i = 0; i < 50; i++)
          retainedJournal.put({
            ...retainedMessage(`t/${i}`, payload),
            stamp: { time: payload.length, origin: 1 },
          })
        await plain.close()
        for (const readsAllRows of [true, false]) {
          node = await new RetainedStore(
            options.clock,
            await LevelStore.open(options),
            ENTRIES_MIN,
            BUDGET,
          ).restore()
          assert.deepEqual(
            [node.journal.hasReadAllRows, await node.payloadOf('t/7')],
            [readsAllRows, payload],
          )
          await assertEqualsJournal(node)
          for (let i = 0; i < 100; i++) changeRandomly(100)
          do await node.store.flush()
          while ((await node.store.get('retained-index')) === undefined)
          await node.store.close()
        }
      }
    } finally {
      await rm(dir, { recursive: true, force: true })
    }
  })
})
