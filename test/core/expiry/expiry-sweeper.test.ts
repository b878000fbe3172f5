import assert from 'node:assert/strict'
import { PositionSet } from '../../../core/collections/position-set.ts'
import { ExpiryIndex } from '../../../core/expiry/expiry-index.ts'
import { ExpirySweeper, type ExpiringMessage } from '../../../core/expiry/expiry-sweeper.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { silentLogger } from '../../support/silent-logger.ts'

class Backlog {
  readonly positions = new PositionSet()
  readonly expiries = new Map<number, number | undefined>()
  readCount = 0
  /** Runs between a read and its response. */
  duringRead: (() => void) | undefined

  async read(start: number, max: number): Promise<ExpiringMessage[]> {
    const page: ExpiringMessage[] = []
    for (let at = this.positions.firstFrom(start); at < Infinity && page.length < max;) {
      page.push({ position: at, expiresAtMs: this.expiries.get(at) })
      at = this.positions.firstFrom(at + 1)
    }
    this.readCount += page.length
    await Promise.resolve()
    this.duringRead?.()
    return page
  }
}

describe('ExpirySweeper', function () {
  this.timeout(30_000)
  let clock: VirtualClock
  let journal: { appended: number; committed: number; isBacklogged: boolean }
  let sweeper: ExpirySweeper<Backlog, ExpiringMessage>
  let backlog: Backlog

  beforeEach(() => {
    clock = new VirtualClock()
    journal = { appended: 0, committed: 0, isBacklogged: false }
    backlog = new Backlog()
    sweeper = new ExpirySweeper(
      { clock, timeline: clock, journal, logger: silentLogger },
      {
        maySweep: () => true,
        firstFrom: ({ positions }, start) => positions.firstFrom(start),
        read: (one, start, max) => one.read(start, max),
        drop: ({ positions }, expired) => expired.forEach(({ position }) => positions.delete(position)),
      },
    )
    sweeper.start()
  })

  function add(position: number, lifetimeMs?: number, to = backlog): void {
    const expiresAtMs = lifetimeMs === undefined ? undefined : clock.now() + lifetimeMs
    to.positions.add(position)
    to.expiries.set(position, expiresAtMs)
    sweeper.add(to, position, expiresAtMs)
  }

  it('reads nothing before a message has expired, and then only the part that has it', async () => {
    for (let i = 0; i < 20_000; i++) add(i, i === 12_345 ? 600_000 : i % 2 === 0 ? 86_400_000 : undefined)
    await clock.advance(599_000)
    assert.equal(backlog.readCount, 0)
    await clock.advance(3_600_000)
    assert.deepEqual([backlog.positions.size, backlog.positions.has(12_345)], [19_999, false])
    assert.ok(backlog.readCount <= 128, `${backlog.readCount} messages were read`)
  })

  it('removes exactly the expired messages, whatever their order', async () => {
    const random = new SeededRandom(1)
    const lifetimes = [undefined, 1000, 5000, 30_000, 86_400_000]
    for (let i = 0; i < 10_000; i++)
      add(random.uint32() % 40_000, lifetimes[random.uint32() % lifetimes.length])
    await clock.advance(120_000)
    const live = [...backlog.expiries].filter(([, expiresAtMs = Infinity]) => expiresAtMs > clock.now())
    assert.deepEqual(
      [...backlog.positions],
      live.map(([position]) => position).sort((a, b) => a - b),
    )
  })

  it('reads a message only a few times if its neighbours expire one by one', async () => {
    for (let i = 0; i < 640; i++) add(i, 10_000 * (i + 1))
    await clock.advance(6_402_000)
    assert.equal(backlog.positions.size, 0)
    assert.ok(backlog.readCount < 8 * 640, `${backlog.readCount} messages were read`)
  })

  it('keeps a message that has taken the position of an expired one during the read', async () => {
    add(0, 1000)
    backlog.duringRead = () => add(0)
    await clock.advance(3000)
    assert.deepEqual([backlog.readCount, backlog.positions.size], [1, 1])
  })

  it('waits for the commit of the messages, and retries after a failed read', async () => {
    journal.appended++
    add(0, 1000)
    await clock.advance(3000)
    assert.equal(backlog.readCount, 0)
    backlog.duringRead = () => assert.fail('the disk is damaged')
    journal.committed++
    await clock.advance(1000)
    assert.deepEqual([backlog.readCount, backlog.positions.size], [1, 1])
    backlog.duringRead = undefined
    await clock.advance(62_000)
    assert.equal(backlog.positions.size, 0)
  })

  it('serves a full backlog at once, ahead of the others and although the journal is behind', async () => {
    const full = new Backlog()
    add(0, 100)
    add(0, 100, full)
    assert.equal(sweeper.isMakingRoom(full), false)
    journal.isBacklogged = true
    await clock.advance(1500)
    assert.equal(sweeper.isMakingRoom(full), true)
    await clock.advance(10)
    assert.deepEqual([backlog.positions.size, full.positions.size], [1, 0])
    assert.equal(sweeper.isMakingRoom(full), false)
  })
})

describe('ExpiryIndex', () => {
  it('describes a million messages with at most 256 blocks', () => {
    const index = new ExpiryIndex()
    for (let position = 0; position < 1_000_000; position++) index.add(position, position)
    let [count, end] = [0, 0]
    for (let block; (block = index.take(Infinity, false)) !== undefined; count++) {
      assert.equal(block.start, end)
      end = block.end
    }
    assert.ok(count <= 256 && end >= 1_000_000)
  })
})
