import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type { DiscardReason } from '../../core/losses/discard-reasons.ts'
import { Discards } from '../../core/losses/discards.ts'
import type { MemberRequests } from '../../core/ports/member-requests.ts'
import type { LossRecord } from '../../core/ports/storage/loss-journal.ts'
import type { Publication } from '../../core/publication.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { BrokerLosses } from '../../src/losses/broker-losses.ts'
import { mergeRecords, recordViewOf } from '../../src/schemas/admin/losses.ts'
import { silentLogger } from '../support/silent-logger.ts'

const HOUR_MS = 3_600_000

describe('BrokerLosses', () => {
  let clock: VirtualClock
  let answer: Parameters<MemberRequests['serve']>[0]
  let losesResponses: boolean

  /** The member that was created last takes the records of the others. */
  function member(nodeId: string) {
    const discards = new Discards()
    const stored = new Map<string, LossRecord>()
    const lines: string[] = []
    const log = (message: string): void => void lines.push(message)
    const losses = new BrokerLosses({
      nodeId,
      clock,
      discards,
      logger: { ...silentLogger, info: log, warn: log },
      lossJournal: {
        load: () => assert.fail('nothing is loaded'),
        put: record => stored.set(record.id, structuredClone(record)),
        delete: id => stored.delete(id),
      },
      requests: {
        serve: handler => (answer = handler),
        ask: (_, request) =>
          answer(request).then(response => (losesResponses ? assert.fail('lost') : response)),
      },
      peers: () => ['peer'],
      isEmptied: () => true,
      whenCommitted: () => Promise.resolve(),
    })
    losses.start()
    const lose = (name: string, reason: DiscardReason, topic = 't'): void => {
      const publication = { topic } as Publication
      discards.report({
        kind: 'session',
        name,
        reason,
        publication,
        count: 1,
        wasSent: false,
        isStored: false,
      })
    }
    return { losses, stored, lines, lose, records: () => losses.ledger.find(() => true, Infinity) }
  }

  beforeEach(() => {
    clock = new VirtualClock()
    losesResponses = false
  })

  it('warns for an hour, and keeps a record for seven days after its last loss', async () => {
    const { losses, lose, stored } = member('a')
    lose('c', 'full')
    await clock.advance(HOUR_MS - 1000)
    assert.match(losses.warning ?? '', /^discarded 1 message for the client c, because the backlog/)
    await clock.advance(2000)
    assert.equal(losses.warning, undefined)
    await clock.advance(limits.lossRetentionMs - 2 * HOUR_MS)
    assert.equal(stored.size, 1)
    await clock.advance(3 * HOUR_MS)
    assert.deepEqual([stored.size, losses.ledger.size], [0, 0])
  })

  it('keeps its records through a start with a clock that is weeks ahead', () => {
    const { losses, lose } = member('a')
    lose('c', 'full')
    clock.jumpWallClock(3 * limits.lossRetentionMs)
    losses.start()
    assert.equal(losses.ledger.size, 1)
  })

  it('stays within its limit, and lets no routine loss displace one that warns', async () => {
    const { losses, lose, stored, records } = member('a')
    lose('important', 'full')
    assert.equal(losses.ledger.completeSinceMs, undefined)
    for (let i = 0; i < 2 * limits.lossRecordsMax; i++) lose(`c${i}`, 'session-closed', 'x'.repeat(1000))
    await clock.advance(1000)
    assert.equal(stored.size, limits.lossRecordsMax + 1)
    assert.ok(records().some(({ name }) => name === 'important'))
    assert.ok(records().every(({ topics }) => topics.join().length <= limits.lossTextLengthMax + 1))
    assert.notEqual(losses.ledger.completeSinceMs, undefined)
  })

  it('logs every loss, in at most eleven lines per minute', async () => {
    const { lose, lines } = member('a')
    lose('first', 'expired')
    await clock.advance(1000)
    for (let i = 0; i < 100; i++) lose(`c${i % 50}`, 'expired')
    await clock.advance(59_000)
    assert.equal(lines.length, 1)
    await clock.advance(2000)
    assert.equal(lines.length, 12)
    assert.match(lines[1]!, /^discarded 2 messages for the client c0,/)
    assert.match(lines[11]!, /^discarded 80 messages for other receivers/)
  })

  it('counts a record once if the response to its handover is lost', async () => {
    const [leaving, staying] = [member('a'), member('b')]
    const total = (): number => {
      const views = [leaving, staying].map(({ records }) => ({
        records: records().map(recordViewOf),
        isTruncated: false,
        completeSinceMs: null,
      }))
      return mergeRecords(views).records.reduce((sum, { count }) => sum + count, 0)
    }
    leaving.lose('c', 'expired')
    losesResponses = true
    leaving.losses.handover.setDraining(true)
    await clock.advance(500)
    leaving.lose('c', 'expired')
    assert.deepEqual([staying.stored.size, total(), leaving.losses.handover.isPending], [1, 2, true])
    losesResponses = false
    await clock.advance(2000)
    assert.deepEqual([leaving.stored.size, total(), leaving.losses.handover.isPending], [0, 2, false])
  })
})
