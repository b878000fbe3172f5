import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { rowsUnder } from '../../core/key-ranges.ts'
import { Outbox } from '../../routing/forward/outbox.ts'
import { encodePublish, idOf } from '../../routing/wire/forward-codec.ts'
import { JournalWriter } from '../../src/storage/journal-writer.ts'
import type { LevelStore } from '../../src/storage/level-store.ts'
import { StoreOutboxJournal } from '../../src/storage/store-outbox-journal.ts'
import { openLevelStore, temporaryDir } from '../storage/harnesses.ts'
import { collect } from '../support/collect.ts'
import { publication } from './support/forwarding-node.ts'

const LENGTH = 40_000
const RARE_POSITIONS = [7, 20_007, LENGTH]

/** Most records have a publisher of their own, like the messages of clients with random ids. */
function publisherAt(position: number): string {
  if (RARE_POSITIONS.includes(position)) return 'rare'
  if (position % 10 === 1) return ''
  return position % 10 === 2 && position < 10_000 ? 'early' : `once-${position}`
}

const frameAt = (number: number): Uint8Array =>
  encodePublish({ ...publication('m', 1), id: { incarnation: 1, number } })

describe('a long outbox', function () {
  this.timeout(120_000)
  let dir: string
  let store: LevelStore
  let outbox: Outbox

  const journal = (): StoreOutboxJournal => new StoreOutboxJournal(new JournalWriter(store))
  const positionsOf = async (publisher: string): Promise<number[]> =>
    (await collect(outbox.readOf(publisher))).map(({ position }) => position)
  const keysUnder = async (prefix: string): Promise<string[]> => {
    await store.flush()
    return (await collect(rowsUnder(store, prefix))).map(([key]) => key)
  }

  beforeEach(async () => {
    store = await openLevelStore((dir = await temporaryDir()))
    outbox = new Outbox('b', journal())
    for (let position = 1; position <= LENGTH; position++)
      outbox.add(frameAt(position), undefined, publisherAt(position))
    outbox.onCommitted(store.appended)
    await store.flush()
  })

  afterEach(async () => {
    await store.close()
    await rm(dir, { recursive: true })
  })

  it("finds a migrating publisher's records without reading the others, also after a restart", async () => {
    const check = async (): Promise<void> => {
      store.rowsRead = 0
      assert.ok(outbox.publishers.mayHave('rare'))
      assert.deepEqual(await positionsOf('rare'), RARE_POSITIONS)
      assert.deepEqual(await positionsOf('once-3'), [3])
      assert.deepEqual(await positionsOf('unknown'), [])
      assert.equal((await positionsOf('early')).length, 1000)
      assert.ok(store.rowsRead < 20, `${store.rowsRead} rows were scanned`)
    }
    await check()
    outbox.remove(1, frameAt(1).length, publisherAt(1)) // shifts the segments of the next start
    await store.flush()
    const restarted = journal()
    outbox = new Outbox('b', restarted)
    for await (const { record } of restarted.load()) outbox.restore(record)
    await check()
  })

  it("remembers a departed publisher's last message, so that its messages are not queued again when it returns", async () => {
    await positionsOf('early')
    assert.deepEqual(outbox.publishers.lastIdOf('early'), idOf(frameAt(9992)))
  })

  it('is drained no faster than its deletions are committed, and leaves no rows', async () => {
    const pause = await store.snapshot()
    const drain = async (): Promise<void> => {
      for await (const { position, frame, publisher } of outbox.read()) {
        outbox.taken(position)
        outbox.remove(position, frame.length, publisher)
      }
    }
    const flush = store.flush.bind(store)
    const waited = Promise.withResolvers<void>()
    store.flush = () => {
      waited.resolve()
      return flush()
    }
    const drained = drain()
    await Promise.race([waited.promise, drained])
    assert.ok(outbox.count > LENGTH / 2, `${LENGTH - outbox.count} deletes wait in memory`)
    await pause.close()
    await drained
    assert.deepEqual(await keysUnder('outbox'), [])
    assert.equal(outbox.publishers.mayHave('rare'), false)
  })
})
