import assert from 'node:assert/strict'
import type { RetainedEntry, RetainedJournal } from '../../core/ports/retained.ts'
import type { SessionJournal } from '../../core/ports/storage/session-journal.ts'
import { until, type Harness } from './harness.ts'
import { message, plain, session } from './session-journal-contract.ts'

/** A journal that can be closed and reopened on the same data. */
export interface RetainedHarness extends Harness<RetainedJournal> {
  /** The session journal of the same store. */
  readonly sessions: SessionJournal
  reopen(): Promise<RetainedJournal>
}

/** The contract tests for `RetainedJournal`. `makeHarness` returns an empty journal. */
export function retainedJournalContract(name: string, makeHarness: () => Promise<RetainedHarness>): void {
  describe(`${name} satisfies the RetainedJournal contract`, function () {
    this.timeout(30_000)
    let harness: RetainedHarness
    let journal: RetainedJournal

    beforeEach(async () => {
      harness = await makeHarness()
      journal = harness.subject
    })
    afterEach(() => harness.close())

    /** Reopens the journal and returns its entries, sorted by topic. */
    async function restored(): Promise<unknown[]> {
      journal = await harness.reopen()
      const found: RetainedEntry[] = []
      for await (const publication of journal.load()) found.push(publication)
      return found.sort((a, b) => (a.topic < b.topic ? -1 : 1)).map(comparable)
    }

    it('loads nothing from an empty store', async () => {
      assert.deepEqual(await restored(), [])
    })

    it('restores the last entry of each topic with its message and stamp, including tombstones', async () => {
      const full: RetainedEntry = {
        topic: 'größe/漢/😀',
        payload: Uint8Array.from({ length: 256 }, (_, i) => i),
        qos: 2,
        retain: true,
        properties: Uint8Array.of(0x26, 0, 1, 97, 0, 1, 98),
        expiresAtMs: 1_780_000_000_123,
        publisher: 'wer auch immer',
        stamp: { time: 2 ** 52 + 1, origin: 2 ** 48 + 3 },
      }
      const odd = ['/', '//', '__proto__', 'a', 'a/', 'a/b', ' ', '%2F'].map(retained)
      for (const publication of odd) journal.put({ ...publication, payload: Buffer.from('earlier') })
      const deletion = { ...retained('gone'), payload: new Uint8Array(0) }
      for (const publication of [...odd, full, deletion]) journal.put(publication)
      const expected = [...odd, full, deletion].sort((a, b) => (a.topic < b.topic ? -1 : 1))
      assert.deepEqual(await restored(), expected.map(comparable))
    })

    it('restores an entry stored without its payload, and the full message once the payload is stored', async () => {
      const whole = retained('large')
      const absent = { ...whole, payload: new Uint8Array(0), absentBytes: 70_000 }
      journal.put(whole)
      journal.put(absent)
      assert.deepEqual(await restored(), [comparable(absent)])
      journal.put(whole)
      assert.deepEqual(await restored(), [comparable(whole)])
    })

    it('reads the entries of the given topics in the requested order', async () => {
      const { sessions } = harness
      for (const topic of ['a', 'a/b', 'c']) journal.put(retained(topic))
      journal.delete('c')
      await until(harness, 'the commit', () => sessions.committed === 4)
      const found = await journal.read(['a/b', 'c', 'a'])
      assert.deepEqual(
        found.map(entry => entry && comparable(entry)),
        [comparable(retained('a/b')), undefined, comparable(retained('a'))],
      )
    })

    it('deletes messages and ignores unknown topics', async () => {
      for (const topic of ['a', 'a/b', 'c']) journal.put(retained(topic))
      journal.delete('a')
      journal.delete('never')
      assert.deepEqual(await restored(), ['a/b', 'c'].map(retained).map(comparable))
      journal.delete('c')
      journal.put(retained('a'))
      assert.deepEqual(await restored(), ['a', 'a/b'].map(retained).map(comparable))
    })

    it('shares sequence numbers with the session journal of the same store', async () => {
      const { sessions } = harness
      assert.equal(journal.put(retained('a')), 1)
      assert.equal(sessions.putSession(session('c')), 2)
      assert.equal(journal.delete('a'), 3)
      assert.equal(sessions.appended, 3)
      await until(harness, 'the commit', () => sessions.committed === 3)
    })

    it('takes part in an atomic batch of the session journal', async () => {
      const { sessions } = harness
      sessions.putSession(session('c'))
      const sequences: number[] = []
      sessions.atomically(() => {
        sequences.push(
          journal.put(retained('a')),
          sessions.enqueue('c', message(1)),
          journal.put(retained('b')),
        )
        sequences.push(journal.delete('a'), sessions.appended)
      })
      assert.deepEqual(sequences, [2, 2, 2, 2, 2])
      assert.equal(sessions.appended, 2)
      assert.deepEqual(await restored(), [comparable(retained('b'))])
    })
  })
}

function retained(topic: string): RetainedEntry {
  const stamp = { time: topic.length + 1, origin: 7 }
  return { ...message(1).publication, topic, payload: Buffer.from(`on ${topic}`), retain: true, stamp }
}

function comparable({ stamp, absentBytes, ...publication }: RetainedEntry): unknown {
  return { stamp, absentBytes, ...Object(plain({ publication })) }
}
