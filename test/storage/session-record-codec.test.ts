import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import * as fc from 'fast-check'
import { GrapevineError } from '../../core/errors.ts'
import type { QueuedRecord, StoredQueueEntry } from '../../core/ports/storage/session-journal.ts'
import type { QoS } from '../../core/qos.ts'
import {
  decodeQueueEntry,
  decodeReceived,
  decodeSession,
  decodeSubscription,
  decodeWill,
  encodeQueued,
  encodeReceived,
  encodeReleased,
  encodeSession,
  encodeSubscription,
  encodeWill,
} from '../../src/storage/session-record-codec.ts'
import { message, plain, session, subscription, will } from '../contract/session-journal-contract.ts'

const text = fc.string({ unit: 'binary', maxLength: 100 })
const bytes = fc.uint8Array({ maxLength: 300 })
const integer = fc.nat(Number.MAX_SAFE_INTEGER)
const qos = fc.constantFrom<QoS>(0, 1, 2)
const optional = <T>(value: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(value, { nil: undefined })

/** Generates objects with the normal prototype, like those that the decoders return. */
const record = <T>(model: { [K in keyof T]: fc.Arbitrary<T[K]> }): fc.Arbitrary<T> =>
  fc.record<T>(model, { noNullPrototype: true })

const sessions = record({
  token: record({ epoch: integer, revision: integer }),
  expiryIntervalSeconds: fc.nat(0xffffffff),
  disconnectedAtMs: optional(integer),
})
const subscriptions = record({
  qos,
  noLocal: fc.boolean(),
  retainAsPublished: fc.boolean(),
  subscriptionIdentifier: optional(fc.nat(0xfffffff)),
  fromPosition: optional(integer),
}).map(({ fromPosition, ...rest }) => (fromPosition === undefined ? rest : { ...rest, fromPosition }))
const publications = record({
  topic: text,
  payload: bytes,
  qos,
  retain: fc.boolean(),
  properties: optional(bytes),
  expiresAtMs: optional(integer),
  publisher: text,
})
const queued = record({
  qos,
  retain: fc.boolean(),
  subscriptionIdentifiers: fc.array(fc.nat(0xfffffff), { maxLength: 20 }),
  publication: publications,
  target: optional(record({ group: text, filter: text })),
}).map(({ target, ...rest }) => (target === undefined ? rest : { ...rest, target }))
const wills = record({
  publication: publications.map(publication => ({ ...publication, expiresAtMs: undefined })),
  messageExpirySeconds: optional(fc.nat(0xffffffff)),
  delaySeconds: fc.nat(0xffffffff),
  lostAtMs: optional(integer),
}).map(({ lostAtMs, ...rest }) => (lostAtMs === undefined ? rest : { ...rest, lostAtMs }))

describe('session record codec', () => {
  it('round-trips sessions', async () => {
    await fc.assert(
      fc.property(text, sessions, (key, record) => {
        assert.deepEqual(decodeSession(key, encodeSession(key, record), 'c'), {
          session: { clientId: 'c', ...record },
          staged: undefined,
          isOver: false,
        })
      }),
    )
  })

  it('round-trips the flag that marks a set of orphaned shared-subscription messages', () => {
    const record = encodeSession('key', session('c'), { isOver: true })
    assert.equal(decodeSession('key', record, 'c').isOver, true)
  })

  it('round-trips subscriptions', async () => {
    await fc.assert(
      fc.property(text, subscriptions, (key, record) => {
        assert.deepEqual(decodeSubscription(key, 'a', encodeSubscription(key, record)), {
          ...record,
          filter: 'a',
        })
      }),
    )
  })

  it('round-trips queued messages', async () => {
    await fc.assert(
      fc.property(text, queued, (key, record) => {
        assert.deepEqual(plain(decodedMessage(key, encodeQueued(key, record))), plain(record))
      }),
    )
  })

  it('round-trips wills', async () => {
    await fc.assert(
      fc.property(text, wills, (key, record) => {
        assert.deepEqual(plain(decodeWill(key, encodeWill(key, record))), plain(record))
      }),
    )
  })

  it('decodes the marker of a released QoS 2 message as released', () => {
    assert.deepEqual(decodeQueueEntry('key', encodeReleased('key'), 7), { position: 7, isReleased: true })
  })

  it('round-trips a topic of 65,535 bytes', () => {
    const { position: _, publication, ...rest } = message(1)
    const record = { ...rest, publication: { ...publication, topic: 'é'.repeat(32_767) + 'x' } }
    assert.deepEqual(plain(decodedMessage('key', encodeQueued('key', record))), plain(record))
  })

  it('detects every single-bit change in sample records of several kinds', () => {
    const records: readonly (readonly [Uint8Array, (key: string, record: Uint8Array) => unknown])[] = [
      [encodeSession('key', session('c')), (key, record) => decodeSession(key, record, 'c')],
      [
        encodeSubscription('key', subscription('a')),
        (key: string, record: Uint8Array) => decodeSubscription(key, 'a', record),
      ],
      [encodeQueued('key', message(1)), decodeEntry],
      [encodeReleased('key'), decodeEntry],
      [encodeReceived('key', { id: undefined }), decodeReceived],
      [encodeReceived('key', { id: { incarnation: 2 ** 40, number: 7 } }), decodeReceived],
      [encodeReceived('key', { id: { incarnation: 2, number: 7 }, isFromElsewhere: true }), decodeReceived],
      [encodeWill('key', will()), decodeWill],
    ]
    for (const [record, decode] of records) {
      for (let at = 0; at < record.length * 8; at++) {
        const changed = Uint8Array.from(record)
        changed[at >> 3] = (changed[at >> 3] ?? 0) ^ (1 << (at & 7))
        assert.throws(() => decode('key', changed), isCorrupt(/"key".*checksum/))
      }
    }
  })

  it('detects truncation at any length', () => {
    const record = encodeQueued('key', message(1))
    for (let length = 0; length < record.length; length++) {
      assert.throws(() => decodeEntry('key', record.subarray(0, length)), isCorrupt(/"key"/))
    }
  })

  it('detects a record stored under the wrong key', () => {
    assert.throws(() => decodeEntry('other', encodeQueued('key', message(1))), isCorrupt(/"other"/))
  })

  it('refuses to decode an intact session record as a queue entry', () => {
    assert.throws(
      () => decodeEntry('key', encodeSession('key', session('c'))),
      isCorrupt(/not the record of a queued message/),
    )
  })

  it('reports a record written by a newer version', () => {
    const record = Buffer.from(encodeSession('key', session('c')))
    record[0] = 9
    const end = record.length - 4
    record.writeUInt32BE(crc32(record.subarray(0, end), crc32('key')), end)
    assert.throws(
      () => decodeSession('key', record, 'c'),
      isCorrupt(/"key".*newer Grapevine \(record version 9/),
    )
  })

  it('refuses records with a valid checksum but invalid content', () => {
    const cases: [at: number, value: number, reason: RegExp][] = [
      [2, 0b0000_0011, /QoS is 3/],
      [7, 0b0000_0011, /QoS is 3/],
      [3, 0xff, /length fields are inconsistent/],
      [2, 0b0000_1001, /length fields are inconsistent/],
      [16, 0xff, /length fields are inconsistent/],
    ]
    for (const [at, value, reason] of cases) {
      const record = Buffer.from(encodeQueued('key', message(1)))
      record[at] = value
      const end = record.length - 4
      record.writeUInt32BE(crc32(record.subarray(0, end), crc32('key')), end)
      assert.throws(() => decodeEntry('key', record), isCorrupt(reason))
    }
  })
})

function decodeEntry(key: string, record: Uint8Array): StoredQueueEntry {
  return decodeQueueEntry(key, record, 1)
}

function decodedMessage(key: string, record: Uint8Array): Omit<QueuedRecord, 'position'> {
  const entry = decodeEntry(key, record)
  if ('isReleased' in entry) assert.fail('it was released')
  const { position: _, ...rest } = entry
  return rest
}

function isCorrupt(reason: RegExp): (error: unknown) => boolean {
  return error => {
    assert.ok(error instanceof GrapevineError, String(error))
    assert.equal(error.code, 'STORE_CORRUPT')
    assert.match(error.message, reason)
    return true
  }
}
