import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import type {
  QueuedRecord,
  SessionJournal,
  SessionRecord,
  StoredSession,
  SubscriptionRecord,
  WillRecord,
} from '../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../core/publication.ts'
import { until, type Harness } from './harness.ts'

/** A journal that can be closed and reopened on the same data. */
export interface SessionJournalHarness extends Harness<SessionJournal> {
  reopen(): Promise<SessionJournal>
}

/** The contract tests for `SessionJournal`. `makeHarness` returns an empty journal. */
export function sessionJournalContract(
  name: string,
  makeHarness: () => Promise<SessionJournalHarness>,
): void {
  describe(`${name} satisfies the SessionJournal contract`, function () {
    this.timeout(30_000)
    let harness: SessionJournalHarness
    let journal: SessionJournal

    beforeEach(async () => {
      harness = await makeHarness()
      journal = harness.subject
    })
    afterEach(() => harness.close())

    /** Reopens the journal and returns its sessions. */
    async function restored(queuedMax?: number): Promise<StoredSession[]> {
      journal = await harness.reopen()
      return loaded(journal, queuedMax)
    }

    it('loads nothing from an empty store', async () => {
      assert.deepEqual(await loaded(journal), [])
    })

    it('assigns consecutive sequence numbers to changes and commits all of them', async () => {
      const told: number[] = []
      journal.onCommitted(upTo => told.push(upTo))
      assert.deepEqual([journal.appended, journal.committed], [0, 0])
      const sequences = [
        journal.putSession(session('c')),
        journal.putSubscription('c', subscription('a/b')),
        journal.enqueue('c', message(1)),
        journal.dequeue('c', 1),
        journal.deleteSubscription('c', 'a/b'),
        journal.deleteSession('c'),
      ]
      assert.deepEqual(sequences, [1, 2, 3, 4, 5, 6])
      assert.deepEqual([journal.appended, journal.committed], [6, 0])
      await until(harness, 'the commit', () => journal.committed === 6)
      assert.equal(told.at(-1), 6)
    })

    it('restores the latest version of a session', async () => {
      journal.putSession(session('c'))
      const last = {
        clientId: 'c',
        token: { epoch: 2, revision: Number.MAX_SAFE_INTEGER },
        expiryIntervalSeconds: 0xffffffff,
        disconnectedAtMs: 1_780_000_000_123,
      }
      journal.putSession(last)
      assert.deepEqual(await restored(), [bare(last)])
    })

    it('restores the latest version of each subscription', async () => {
      const replaced: SubscriptionRecord = {
        filter: 'a/+/#',
        qos: 1,
        noLocal: true,
        retainAsPublished: true,
        subscriptionIdentifier: 268_435_455,
      }
      journal.putSession(session('c'))
      for (const filter of ['a/+/#', '#', '/', 'a', 'gone', '__proto__']) {
        journal.putSubscription('c', subscription(filter))
      }
      journal.putSubscription('c', replaced)
      journal.deleteSubscription('c', 'gone')
      journal.deleteSubscription('c', 'never there')
      const [stored] = await restored()
      assert.deepEqual(
        byName(stored?.subscriptions ?? [], record => record.filter),
        byName([replaced, ...['#', '/', 'a', '__proto__'].map(subscription)], record => record.filter),
      )
    })

    it('restores messages in order of position, regardless of insertion order', async () => {
      const positions = [1000, 9, 10, 2, 99_999_999_999, 100, Number.MAX_SAFE_INTEGER, 0]
      journal.putSession(session('c'))
      for (const position of positions) journal.enqueue('c', message(position))
      journal.dequeue('c', 10)
      journal.dequeue('c', 10)
      const [stored] = await restored()
      const expected = positions.filter(position => position !== 10).sort((a, b) => a - b)
      assert.deepEqual(messages(stored).map(plain), expected.map(message).map(plain))
    })

    it('restores the delivery options, topic, payload, properties, expiry time and publisher of a queued message', async () => {
      const full: QueuedRecord = {
        position: 1,
        qos: 2,
        retain: true,
        subscriptionIdentifiers: [1, 268_435_455, 7],
        publication: {
          topic: 'größe/漢/😀',
          payload: Uint8Array.from({ length: 256 }, (_, i) => i),
          qos: 2,
          retain: true,
          properties: Uint8Array.of(0x26, 0, 1, 97, 0, 1, 98),
          expiresAtMs: 1_780_000_000_123,
          publisher: 'wer/auch immer 😀',
        },
      }
      const small: QueuedRecord = {
        ...message(2),
        publication: { ...message(2).publication, payload: new Uint8Array(0) },
      }
      journal.putSession(session('c'))
      journal.enqueue('c', full)
      journal.enqueue('c', small)
      const [stored] = await restored()
      assert.deepEqual(messages(stored).map(plain), [full, small].map(plain))
    })

    it('keeps only the position of a QoS 2 message that was released (PUBREL), until it is dequeued', async () => {
      journal.putSession(session('c'))
      for (let position = 1; position <= 4; position++) journal.enqueue('c', message(position))
      journal.release('c', 2)
      journal.release('c', 3)
      await until(harness, 'the commit', () => journal.committed === journal.appended)
      journal.dequeue('c', 3)
      journal.release('c', 4)
      const [stored] = await restored()
      assert.deepEqual(
        stored?.queue.map(entry => ('isReleased' in entry ? entry : entry.position)),
        [1, { position: 2, isReleased: true }, { position: 4, isReleased: true }],
      )
      journal.dequeue('c', 2)
      journal.dequeue('c', 4)
      const [later] = await restored()
      assert.deepEqual(messages(later).map(plain), [plain(message(1))])
    })

    it('ignores the release (PUBREL) of a QoS 2 message that was already dequeued', async () => {
      journal.putSession(session('c'))
      journal.enqueue('c', message(1))
      journal.dequeue('c', 1)
      journal.release('c', 1)
      assert.deepEqual(await restored(), [bare(session('c'))])
    })

    it('restores unreleased inbound QoS 2 packet identifiers with their message ids', async () => {
      journal.putSession(session('c'))
      for (const packetId of [65_535, 1, 10, 9])
        journal.putReceived('c', packetId, { incarnation: 2 ** 48 + 1, number: packetId })
      journal.putReceived('c', 1, undefined)
      journal.deleteReceived('c', 10)
      journal.deleteReceived('c', 11)
      const [stored] = await restored()
      assert.deepEqual(
        (stored?.received ?? []).toSorted((a, b) => a.packetId - b.packetId),
        [
          { packetId: 1, id: undefined },
          { packetId: 9, id: { incarnation: 2 ** 48 + 1, number: 9 } },
          { packetId: 65_535, id: { incarnation: 2 ** 48 + 1, number: 65_535 } },
        ],
      )
      journal.deleteReceived('c', 65_535)
      journal.putReceived('c', 10, undefined)
      const [later] = await restored()
      assert.deepEqual(
        (later?.received ?? []).map(({ packetId }) => packetId).toSorted((a, b) => a - b),
        [1, 9, 10],
      )
    })

    it('restores the deduplication ids of a session until they are deleted', async () => {
      const id = { incarnation: 2 ** 48 + 1, number: 2 ** 48 + 2 }
      journal.putSession(session('c'))
      journal.putKnown('c', { id: { incarnation: 3, number: 9 } })
      journal.putKnown('c', { id })
      journal.putKnown('c', { id })
      const [stored] = await restored()
      assert.deepEqual(
        stored?.known.toSorted((a, b) => a.id.number - b.id.number),
        [{ id: { incarnation: 3, number: 9 } }, { id }],
      )
      journal.deleteKnown('c')
      assert.deepEqual(await restored(), [bare(session('c'))])
    })

    it('keeps only the latest deduplication ids of a session whose migration tail never ends', async () => {
      journal.putSession(session('c'))
      const count = 1.25 * limits.tailIdsMax
      for (let number = 1; number <= count; number++)
        journal.putKnown('c', { id: { incarnation: 3, number } })
      const numbers = (await restored())[0]?.known.map(({ id }) => id.number) ?? []
      assert.ok(numbers.length <= limits.tailIdsMax, `${numbers.length} ids`)
      assert.ok(numbers.includes(count) && !numbers.includes(1))
    })

    it('restores the latest will, and none after it is deleted', async () => {
      const last: WillRecord = {
        publication: { ...will().publication, topic: 'other', properties: Uint8Array.of(1, 1) },
        messageExpirySeconds: 0xffffffff,
        delaySeconds: 0,
      }
      journal.putSession(session('c'))
      journal.putWill('c', will())
      journal.putWill('c', last)
      const [stored] = await restored()
      assert.deepEqual(stored?.will && plain(stored.will), plain(last))
      journal.deleteWill('c')
      const [without] = await restored()
      assert.deepEqual(without, bare(session('c')))
      journal.putWill('c', will())
      const [again] = await restored()
      assert.deepEqual(again?.will && plain(again.will), plain(will()))
    })

    it('writes an atomic batch under a single sequence number', async () => {
      journal.putSession(session('a'))
      const sequences: number[] = []
      const appended: number[] = []
      journal.atomically(() => {
        appended.push(journal.appended)
        sequences.push(journal.putSession(session('b')))
        appended.push(journal.appended)
        sequences.push(journal.enqueue('a', message(1)), journal.enqueue('b', message(1)))
        sequences.push(
          journal.putReceived('a', 3, undefined),
          journal.release('b', 1),
          journal.deleteSession('gone'),
        )
        appended.push(journal.appended)
      })
      assert.deepEqual(sequences, [2, 2, 2, 2, 2, 2])
      assert.deepEqual(appended, [1, 2, 2])
      assert.equal(journal.appended, 2)
      assert.equal(journal.dequeue('a', 1), 3)
      await until(harness, 'the commit', () => journal.committed === 3)
      const all = byName(await restored(), stored => stored.session.clientId)
      assert.deepEqual(all, [
        { ...bare(session('a')), received: [{ packetId: 3, id: undefined }] },
        { ...bare(session('b')), queue: [{ position: 1, isReleased: true }] },
      ])
    })

    it('uses no sequence number for an empty atomic batch, even after a non-empty one', async () => {
      journal.atomically(() => undefined)
      assert.equal(journal.appended, 0)
      journal.atomically(() => void journal.putSession(session('c')))
      journal.atomically(() => undefined)
      assert.equal(journal.appended, 1)
      assert.deepEqual(await restored(), [bare(session('c'))])
    })

    it('matches a reference model through 2,000 pseudo-random queue operations with commits and restarts', async () => {
      journal.putSession(session('c'))
      const expected = new Map<number, 'queued' | 'released'>()
      // A deterministic walk over a few positions, so that they are reused both within one commit and across commits.
      for (let step = 0, state = 1; step < 2000; step++) {
        state = (state * 48_271) % 2_147_483_647
        const position = state % 7
        const action = (state >> 8) % 4
        if (action === 0) {
          journal.dequeue('c', position)
          expected.delete(position)
        } else if (action === 1 && expected.has(position)) {
          journal.release('c', position)
          expected.set(position, 'released')
        } else if (action > 1) {
          journal.enqueue('c', message(position))
          expected.set(position, 'queued')
        }
        if (step % 97 === 0) await harness.advance(1)
        if (step % 500 === 499) {
          const [stored] = await restored()
          assert.deepEqual(
            stored?.queue.map(entry => [entry.position, 'isReleased' in entry ? 'released' : 'queued']),
            [...expected].sort(([a], [b]) => a - b),
          )
        }
      }
    })

    it('keeps separate sessions for client ids that are similar, unusual or named like object properties', async () => {
      const names = [
        'a',
        'a/b',
        'a/',
        'a/0',
        'a/1/x',
        'a%2Fb',
        'a b',
        'A',
        '__proto__',
        'constructor',
        'ü',
        '漢',
        '😀',
        '\uffee',
        '%',
        '',
        '+',
        '#',
      ]
      for (const clientId of names) {
        journal.putSession(session(clientId))
        journal.putSubscription(clientId, subscription(`of ${clientId}`))
        journal.enqueue(clientId, message(1))
        journal.putReceived(clientId, 5, undefined)
      }
      const all = await restored()
      assert.deepEqual(all.map(stored => stored.session.clientId).sort(), [...names].sort())
      for (const stored of all) {
        assert.deepEqual(stored.subscriptions, [subscription(`of ${stored.session.clientId}`)])
        assert.equal(stored.queue.length, 1)
        assert.deepEqual(stored.received, [{ packetId: 5, id: undefined }])
      }
      journal.deleteSession('a')
      journal.deleteSession('__proto__')
      const left = (await restored()).map(stored => stored.session.clientId)
      assert.deepEqual(left.sort(), names.filter(name => name !== 'a' && name !== '__proto__').sort())
    })

    it('loads only the requested number of queued messages, and pages through the queue from a given position', async () => {
      journal.putSession(session('a'))
      const positions = [1, 2, 3, 998, 999, 1000, 1001, 5_000_000]
      for (const position of positions) journal.enqueue('a', message(position))
      const [stored] = await restored(3)
      assert.deepEqual(
        stored?.queue.map(({ position }) => position),
        [1, 2, 3],
      )
      assert.deepEqual([...(stored?.rest?.positions ?? [])], positions.slice(3))
      const seen: number[] = []
      for (let from = 2; from !== Infinity;) {
        const page = (await journal.readQueue('a', from, 3)).map(({ position }) => position)
        assert.ok(page.length <= 3)
        seen.push(...page)
        from = positions.find(position => position > (page.at(-1) ?? Infinity)) ?? Infinity
      }
      assert.deepEqual(seen, positions.slice(1))
    })

    it('deletes a session with its subscriptions, queue, packet identifiers and will, even those stored before a restart', async () => {
      for (const clientId of ['old', 'kept']) {
        journal.putSession(session(clientId))
        journal.putSubscription(clientId, subscription('x'))
        for (let position = 1; position <= 3; position++) journal.enqueue(clientId, message(position))
        journal.release(clientId, 3)
        journal.putReceived(clientId, 1, undefined)
        journal.putWill(clientId, will())
      }
      await restored()
      journal.putSubscription('old', subscription('y'))
      journal.enqueue('old', message(4))
      journal.dequeue('old', 2)
      journal.putReceived('old', 2, undefined)
      journal.deleteSession('old')
      assert.deepEqual(
        (await restored()).map(stored => stored.session.clientId),
        ['kept'],
      )
      // Deleted data must not reappear in a new session with the same client id.
      journal.putSession(session('old'))
      const old = (await restored()).find(stored => stored.session.clientId === 'old')
      assert.deepEqual(old, bare(session('old')))
    })

    it('allows a session to be deleted and recreated in one event loop turn', async () => {
      journal.putSession(session('c'))
      journal.putSubscription('c', subscription('before'))
      journal.enqueue('c', message(1))
      journal.deleteSession('c')
      journal.putSession(session('c'))
      journal.putSubscription('c', subscription('after'))
      assert.deepEqual(await restored(), [{ ...bare(session('c')), subscriptions: [subscription('after')] }])
    })

    describe('for a session migrating from another node', () => {
      const origin = { nodeId: 'other', token: { epoch: 1, revision: 3 } }

      /** Stores a session `c`, then stages a migrating session with the same client id and parts of every type that is stored. */
      function stageBeside(): void {
        journal.putSession(session('c'))
        journal.enqueue('c', message(1))
        journal.beginStaged(session('c'), origin)
        journal.stage('c', [{ type: 'subscription', subscription: subscription('a') }])
        journal.stage('c', [{ type: 'entry', entry: message(1), wasSent: false }])
        journal.stage('c', [{ type: 'entry', entry: { position: 2, isReleased: true }, wasSent: true }])
        journal.stage('c', [{ type: 'received', packetId: 5, id: undefined }])
        journal.stage('c', [{ type: 'received', packetId: 6, id: { incarnation: 3, number: 9 } }])
        journal.stage('c', [{ type: 'known', id: { incarnation: 3, number: 9 } }])
        journal.stage('c', [{ type: 'will', will: will() }])
      }

      it('keeps the staged state separate from the session with the same client id', async () => {
        stageBeside()
        journal.dequeue('c', 1)
        const all = await restored()
        assert.equal(all.length, 2)
        assert.deepEqual(
          all.find(({ staged }) => staged === undefined),
          bare(session('c')),
        )
        const staged = all.find(stored => stored.staged !== undefined)
        assert.deepEqual(staged?.staged, origin)
        assert.deepEqual(staged.subscriptions, [subscription('a')])
        assert.deepEqual(
          staged.queue.map(({ position }) => position),
          [1, 2],
        )
        assert.deepEqual(staged.received, [
          { packetId: 5, id: undefined },
          { packetId: 6, id: { incarnation: 3, number: 9 }, isFromElsewhere: true },
        ])
        assert.deepEqual(staged.known, [{ id: { incarnation: 3, number: 9 } }])
        assert.ok(staged.will !== undefined)
      })

      it('activates the staged state in place of the session, even if it was staged before a restart', async () => {
        stageBeside()
        await restored()
        const token = { epoch: 1, revision: 9 }
        assert.equal(journal.activateStaged({ ...session('c'), token }), journal.appended)
        journal.enqueue('c', message(3))
        journal.dequeue('c', 1)
        const [stored, ...others] = await restored()
        assert.deepEqual(others, [])
        assert.deepEqual([stored?.staged, stored?.session], [undefined, { ...session('c'), token }])
        assert.deepEqual(
          stored?.queue.map(({ position }) => position),
          [2, 3],
        )
        journal.deleteSession('c')
        assert.deepEqual(await restored(), [])
      })

      it('replaces the staged state when staging begins again, and discards staged state without affecting the existing session', async () => {
        stageBeside()
        journal.beginStaged(session('c'), origin)
        const again = (await restored()).find(({ staged }) => staged !== undefined)
        assert.deepEqual(again, { staged: origin, ...bare(session('c')) })
        journal.discardStaged('c')
        journal.discardStaged('unknown')
        const [left, ...others] = await restored()
        assert.deepEqual([left?.staged, left?.queue.length, others], [undefined, 1, []])
      })

      it('supports repeated staging and activation, each replacing the previous session', async () => {
        for (let round = 1; round <= 5; round++) {
          journal.beginStaged(session('c'), origin)
          journal.stage('c', [{ type: 'subscription', subscription: subscription(`round ${round}`) }])
          journal.activateStaged(session('c'))
        }
        const all = await restored()
        assert.deepEqual(all, [{ ...bare(session('c')), subscriptions: [subscription('round 5')] }])
      })
    })

    it('restores the departure and tails fields that record the progress of a migration', async () => {
      const token = { epoch: 2, revision: 5 }
      const marked: SessionRecord = {
        ...session('c'),
        departure: { to: 'node-2', nextPosition: 2 ** 40 },
        tails: [{ from: 'node-1', token, position: 7 }],
      }
      journal.putSession(marked)
      assert.deepEqual(await restored(), [bare(marked)])
      journal.putSession(session('c'))
      assert.deepEqual(await restored(), [bare(session('c'))])
    })

    it('keeps only the orphaned shared-subscription messages of an ended session', async () => {
      const shared = { group: 'g', filter: 'a/#' }
      journal.putSession(session('c'))
      journal.putSubscription('c', subscription('a/b'))
      for (const position of [1, 2, 3]) journal.enqueue('c', { ...message(position), target: shared })
      journal.putReceived('c', 7, undefined)
      journal.putWill('c', will())
      journal.endWithOrphans(session('c'), [2])
      const [orphanSet, ...others] = await restored()
      assert.deepEqual(others, [])
      assert.deepEqual(orphanSet?.queue, [])
      assert.deepEqual(
        (await orphansOf(orphanSet)).map(({ position, target }) => [position, target]),
        [
          [1, shared],
          [3, shared],
        ],
      )
      assert.deepEqual([orphanSet?.subscriptions, orphanSet?.received, orphanSet?.will], [[], [], undefined])
    })

    it('keeps orphaned messages when their ended session is deleted', async () => {
      journal.putSession(session('c'))
      journal.enqueue('c', message(1))
      journal.endWithOrphans(session('c'), [])
      journal.deleteSession('c')
      const [orphanSet] = await restored()
      assert.equal(orphanSet?.orphanSet?.size, 1)
    })

    it('keeps the orphaned messages of ended sessions until dequeued, separately from later sessions of the client', async () => {
      const bequeathed = [1, 2].map(round => {
        journal.putSession(session('c'))
        for (const position of [round, 9]) journal.enqueue('c', message(position))
        return journal.endWithOrphans(session('c'), [])
      })
      journal.putSession(session('c'))
      journal.enqueue('c', message(5))
      journal.beginStaged(session('c'), { nodeId: 'n', token: { epoch: 1, revision: 3 } })
      journal.stage('c', [{ type: 'entry', entry: message(6), wasSent: false }])
      bequeathed[0]?.remove([9])
      const found = await restored()
      const positionsOf = (stored: StoredSession): number[] =>
        messages(stored).map(({ position }) => position)
      const orphans = found.filter(({ orphanSet }) => orphanSet !== undefined)
      const orphaned = await Promise.all(
        orphans.map(async stored => (await orphansOf(stored)).map(({ position }) => position)),
      )
      assert.deepEqual(byName(orphaned, String), [[1], [2, 9]])
      assert.deepEqual(found.filter(({ staged }) => staged !== undefined).map(positionsOf), [[6]])
      assert.deepEqual(
        found
          .filter(({ staged, orphanSet }) => staged === undefined && orphanSet === undefined)
          .map(positionsOf),
        [[5]],
      )
      for (const [index, { orphanSet }] of orphans.entries()) orphanSet?.remove(orphaned[index] ?? [])
      journal.activateStaged(session('c'))
      assert.deepEqual((await restored()).map(positionsOf), [[6]])
    })

    it('stores a new set of orphaned messages separately from the queue of the session, in the order of their addition', async () => {
      journal.putSession(session('c'))
      journal.enqueue('c', message(1))
      const orphanSet = journal.newOrphanSet(session('c'))
      const added = [5, 4, 5].map((position, index) => ({
        ...message(position),
        subscriptionIdentifiers: [index + 1],
      }))
      orphanSet.add(added.slice(0, 1))
      orphanSet.add(added.slice(1))
      const found = await restored()
      assert.deepEqual(
        found.flatMap(messages).map(({ position }) => position),
        [1],
      )
      const orphans = await orphansOf(found.find(stored => stored.orphanSet !== undefined))
      assert.deepEqual(
        orphans.flatMap(({ subscriptionIdentifiers }) => subscriptionIdentifiers),
        [1, 2, 3],
      )
    })

    it('ignores the deletion of data that does not exist', async () => {
      journal.deleteSession('unknown')
      journal.deleteSubscription('unknown', 'a')
      journal.dequeue('unknown', 1)
      journal.deleteReceived('unknown', 1)
      journal.deleteKnown('unknown')
      journal.deleteWill('unknown')
      assert.deepEqual(await restored(), [])
    })
  })
}

export async function loaded(journal: SessionJournal, queuedMax?: number): Promise<StoredSession[]> {
  const sessions: StoredSession[] = []
  await journal.load(stored => sessions.push(stored), queuedMax)
  return sessions
}

export function session(clientId: string): SessionRecord {
  return {
    clientId,
    token: { epoch: 1, revision: 7 },
    expiryIntervalSeconds: 60,
    disconnectedAtMs: undefined,
  }
}

export function subscription(filter: string): SubscriptionRecord {
  return { filter, qos: 0, noLocal: false, retainAsPublished: false, subscriptionIdentifier: undefined }
}

export function message(position: number): QueuedRecord {
  const publication = {
    topic: 'a/b',
    payload: Buffer.from(`message ${position}`),
    qos: 1,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: '',
  } as const
  return { position, qos: 1, retain: false, subscriptionIdentifiers: [], publication }
}

export function will(): WillRecord {
  const { publication } = message(1)
  return {
    publication: { ...publication, topic: 'last/words' },
    messageExpirySeconds: undefined,
    delaySeconds: 30,
  }
}

/** A stored session without subscriptions, messages or will. */
function bare(record: SessionRecord): StoredSession {
  return { session: record, subscriptions: [], queue: [], received: [], known: [], will: undefined }
}

/** Returns a session's queue, asserting that it has no released (PUBREL) QoS 2 entry. */
function messages(stored: StoredSession | undefined): QueuedRecord[] {
  return (stored?.queue ?? []).map(entry =>
    'isReleased' in entry ? assert.fail(`position ${entry.position} was released`) : entry,
  )
}

/** Converts bytes to plain arrays, so that `Buffer` and `Uint8Array` compare equal. */
export function plain(record: { readonly publication: Publication }): unknown {
  const { payload, properties } = record.publication
  return {
    ...record,
    publication: { ...record.publication, payload: [...payload], properties: properties && [...properties] },
  }
}

function byName<T>(records: readonly T[], name: (record: T) => string): T[] {
  return [...records].sort((a, b) => (name(a) < name(b) ? -1 : 1))
}

async function orphansOf(stored: StoredSession | undefined): Promise<QueuedRecord[]> {
  const entries = (await stored?.orphanSet?.read(100)) ?? []
  return entries.filter(entry => 'publication' in entry)
}
