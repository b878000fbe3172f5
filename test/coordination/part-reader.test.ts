import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { PartReader } from '../../coordination/records/part-reader.ts'
import { PartWriter } from '../../coordination/records/part-writer.ts'
import type { SessionPart, SessionRecord } from '../../core/ports/storage/session-journal.ts'
import type { QoS } from '../../core/qos.ts'

const qos = fc.constantFrom<QoS>(0, 1, 2)
const count = fc.maxSafeNat()
const text = fc.string({ unit: 'binary', maxLength: 30 }).map(value => value.toWellFormed())
const bytes = fc.uint8Array({ maxLength: 300 })
const optional = <T>(values: fc.Arbitrary<T>): fc.Arbitrary<T | undefined> =>
  fc.option(values, { nil: undefined })

const publication = fc
  .record({
    topic: text,
    payload: bytes,
    qos,
    retain: fc.boolean(),
    properties: optional(bytes),
    expiresAtMs: optional(fc.nat()),
    publisher: text,
    id: optional(fc.record({ incarnation: count, number: count })),
  })
  .map(({ id, ...rest }) => (id === undefined ? rest : { ...rest, id }))

const part: fc.Arbitrary<SessionPart> = fc.oneof(
  fc.record({
    type: fc.constant('subscription' as const),
    subscription: fc
      .record({
        filter: text,
        qos,
        noLocal: fc.boolean(),
        retainAsPublished: fc.boolean(),
        subscriptionIdentifier: optional(fc.integer({ min: 1, max: 268_435_455 })),
        fromPosition: optional(count),
      })
      .map(({ fromPosition, ...rest }) => (fromPosition === undefined ? rest : { ...rest, fromPosition })),
  }),
  fc.record({
    type: fc.constant('entry' as const),
    wasSent: fc.boolean(),
    entry: fc
      .record({
        position: count,
        qos,
        retain: fc.boolean(),
        subscriptionIdentifiers: fc.array(fc.nat(), { maxLength: 5 }),
        publication,
        target: optional(fc.record({ group: fc.string(), filter: fc.string() })),
      })
      .map(({ target, ...rest }) => (target === undefined ? rest : { ...rest, target })),
  }),
  count.map(position => ({ type: 'entry', entry: { position, isReleased: true }, wasSent: true }) as const),
  fc.record({
    type: fc.constant('received' as const),
    packetId: fc.integer({ min: 1, max: 65_535 }),
    id: optional(fc.record({ incarnation: count, number: count })),
  }),
  fc.record({
    type: fc.constant('will' as const),
    will: fc.record({ publication, messageExpirySeconds: optional(fc.nat()), delaySeconds: fc.nat() }),
  }),
  fc.record({ type: fc.constant('known' as const), id: fc.record({ incarnation: count, number: count }) }),
)

function written(parts: readonly SessionPart[], nowMs = 0): Uint8Array {
  const writer = new PartWriter(nowMs)
  for (const one of parts) writer.part(one)
  return writer.bytes().slice()
}

function read(data: Uint8Array, nowMs = 0): SessionPart[] | undefined {
  return readAll(data, nowMs, reader => {
    const parts: SessionPart[] = []
    while (!reader.isAtEnd) parts.push(reader.part())
    return parts
  })
}

describe('session part serialization', () => {
  it('carries every field of a session record, except those that belong to its current owner', () => {
    const token = { epoch: 1, revision: 2 }
    const ids = [{ incarnation: 1, number: 2 }]
    // A new field does not compile until it is either in `migrating` or in this list.
    type OwnersField =
      | 'token'
      | 'departure'
      | 'discard'
      | 'inflightWindow'
      | 'unsentFrom'
      | 'watermarkGroup'
      | 'queue'
      | 'arrivedAfter'
      | 'mayBeCapped'
    const migrating: Required<Omit<SessionRecord, OwnersField | 'grant'>> = {
      clientId: 'c',
      expiryIntervalSeconds: 60,
      disconnectedAtMs: 400,
      username: 'u',
      stamp: 's',
      login: { key: 'k' },
      suspended: ['h'],
      tails: [{ from: 'a', token, position: 3 }],
      watermarks: ids,
      beyond: ids,
      gaps: [{ from: 'a', incarnation: 1, above: 2, upTo: 3 }],
      hadWills: ids,
      isUnannounced: true,
    }
    const { username, ...withoutName } = migrating

    // A grant replaces the user name.
    for (const sent of [migrating, { ...withoutName, grant: { username, rules: 'any' } }]) {
      const writer = new PartWriter(1000)
      writer.session({ ...sent, token })
      writer.identity(sent)
      writer.stamp(sent)
      writer.announcement({ ...sent, token })
      writer.access({ ...sent, token })
      const reader = new PartReader(writer.bytes(), 1000)
      assert.deepEqual(
        { ...reader.session(), ...reader.identity(), ...reader.announcement(), ...reader.access() },
        { ...sent, nextPosition: 0 },
      )
    }
  })

  it('round-trips arbitrary parts', async () => {
    await fc.assert(
      fc.property(fc.array(part), parts =>
        assert.deepEqual(structuredClone(read(written(parts))), structuredClone(parts)),
      ),
    )
  })

  it('round-trips topics and publishers that differ slightly from those of the previous message', () => {
    const texts = ['', 'a/1', 'a/1', 'a/2', 'b/2', 'a/12', 'a/1', 'ü', 'u', '']
    const parts = texts.map((topic, position): SessionPart => {
      const publisher = texts.at(-position) ?? ''
      const options = { qos: 1, retain: false, properties: undefined, expiresAtMs: undefined } as const
      const message = { payload: new Uint8Array(), topic, publisher, ...options }
      const entry = {
        position,
        qos: 1,
        retain: false,
        subscriptionIdentifiers: [],
        publication: message,
      } as const
      return { type: 'entry', wasSent: false, entry }
    })
    assert.deepEqual(structuredClone(read(written(parts))), parts)
  })

  it('returns no parts for a truncated part, and never throws on arbitrary bytes', async () => {
    await fc.assert(
      fc.property(part, fc.nat(), (one, cut) => {
        const data = written([one])
        assert.equal(read(data.subarray(0, 1 + (cut % (data.length - 1))))?.length ?? 0, 0)
      }),
    )
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 100 }), data => void read(data)))
  })

  it('preserves the remaining expiry time between nodes with different clocks', () => {
    const message: SessionPart = {
      type: 'entry',
      wasSent: false,
      entry: {
        position: 1,
        qos: 1,
        retain: false,
        subscriptionIdentifiers: [],
        publication: {
          topic: 't',
          payload: new Uint8Array(0),
          qos: 1,
          retain: false,
          properties: undefined,
          expiresAtMs: 5000,
          publisher: '',
        },
      },
    }
    const [received] = read(written([message], 2000), 1_000_000) ?? []
    assert.ok(received?.type === 'entry' && !('isReleased' in received.entry))
    assert.equal(received.entry.publication.expiresAtMs, 1_003_000)
  })

  it('round-trips a session record with its migration tails and deduplication state', () => {
    const record: SessionRecord = {
      clientId: 'x',
      token: { epoch: 1, revision: 2 },
      expiryIntervalSeconds: 0xffff_ffff,
      disconnectedAtMs: 500,
      departure: { to: 'b', nextPosition: 2 ** 40, restTo: 2 ** 41 },
      tails: [
        { from: 'a', token: { epoch: 1, revision: 1 }, position: 9, restTo: 11 },
        { from: 'c', token: { epoch: 1, revision: 3 }, position: 7, ignoresWatermarks: true },
        {
          from: 'd',
          token: { epoch: 1, revision: 4 },
          position: 8,
          isPassed: true,
          unflushedNodes: ['g', 'h'],
        },
        {
          from: 'e',
          token: { epoch: 1, revision: 5 },
          position: 9,
          ignoresWatermarks: true,
          isPassed: true,
          unflushedNodes: ['g'],
          heldAt: 11,
        },
      ],
      watermarks: [{ incarnation: 2 ** 41, number: 12 }],
      beyond: [{ incarnation: 2 ** 41, number: 14 }],
      gaps: [{ from: 'a', incarnation: 2 ** 41, above: 3, upTo: 2 ** 40 }],
      hadWills: [{ incarnation: 2 ** 41, number: 2 ** 48 }],
    }
    const writer = new PartWriter(1000)
    writer.session(record)
    const { token: _, departure: __, ...sent } = record
    assert.deepEqual(
      readAll(writer.bytes(), 2000, reader => reader.session()),
      { ...sent, disconnectedAtMs: 1500, nextPosition: 2 ** 40, restTo: 2 ** 41 },
    )
  })

  it('sends all gaps of a session, even more than 255', () => {
    const gaps = Array.from({ length: 700 }, (_, i) => ({ from: 'a', incarnation: i + 1, above: 0, upTo: 1 }))
    const record = {
      clientId: 'c',
      token: { epoch: 1, revision: 1 },
      expiryIntervalSeconds: 1,
      disconnectedAtMs: 0,
    }
    const writer = new PartWriter(0)
    writer.session({ ...record, gaps: gaps.toReversed() })
    assert.deepEqual(readAll(writer.bytes(), 0, reader => reader.session())?.gaps, gaps)
  })
})

function readAll<T>(bytes: Uint8Array, nowMs: number, read: (reader: PartReader) => T): T | undefined {
  return new PartReader(bytes, nowMs).readAll(read)
}
