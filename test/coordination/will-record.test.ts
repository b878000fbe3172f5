import assert from 'node:assert/strict'
import { decodeWill, encodeWill, WILL_BYTES_MAX } from '../../coordination/records/will-record.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'

const id = { incarnation: 2 ** 41 + 7, number: 2 ** 48 + 1 }

function will(payloadBytes: number, properties?: Uint8Array): WillRecord {
  const publication = {
    topic: 'haus/küche',
    payload: new Uint8Array(payloadBytes).fill(7),
    qos: 2 as const,
    retain: true,
    properties,
    expiresAtMs: undefined,
    publisher: 'x',
    id,
  }
  return { publication, messageExpirySeconds: 4_000_000_000, delaySeconds: 0xffff_ffff }
}

describe('will records', () => {
  it('round-trip through their encoding', () => {
    for (const record of [will(3), will(0), will(256, Uint8Array.of(1, 2, 3))]) {
      assert.deepEqual(decodeWill(encodeWill(record, id)), { will: record, id, dueAtMs: undefined })
    }
    assert.equal(decodeWill(encodeWill(will(3), id, 1_800_000_000_123))?.dueAtMs, 1_800_000_000_123)
  })

  it('keep a byte order mark at the start of the topic', () => {
    const record = { ...will(0), publication: { ...will(0).publication, topic: '\uFEFFa/b' } }
    assert.equal(decodeWill(encodeWill(record, id))?.will?.publication.topic, '\uFEFFa/b')
  })

  it('keep only the header when they exceed the size limit', () => {
    const bytes = encodeWill(will(WILL_BYTES_MAX), id)
    assert.ok(bytes.length < 64)
    assert.deepEqual(decodeWill(bytes), { will: undefined, id, dueAtMs: undefined })
    const topic = { ...will(0), publication: { ...will(0).publication, topic: 'é'.repeat(32_000) } }
    assert.equal(decodeWill(encodeWill(topic, id))?.will, undefined)
  })

  it('keep an identity in the version that every release reads, and omit an identity that does not fit', () => {
    assert.equal(encodeWill(will(3), id)[0], 1)
    for (const identity of [{ username: 'ü' }, { grant: { username: 'root', rules: 'any' } }]) {
      const bytes = encodeWill({ ...will(3), identity }, id)
      assert.equal(bytes[0], 1)
      assert.deepEqual(decodeWill(bytes)?.will, { ...will(3), identity })
    }
    const identity = { username: 'x'.repeat(4 * WILL_BYTES_MAX) }
    assert.deepEqual(encodeWill({ ...will(3), identity }, id), encodeWill(will(3), id))
  })

  it('keep the identity of a will of the maximum size', () => {
    const largest = { ...will(WILL_BYTES_MAX - encodeWill(will(0), id).length), identity: { username: 'a' } }
    assert.deepEqual(decodeWill(encodeWill(largest, id))?.will, largest)
  })

  it('decode to undefined if they have another version or are truncated before the payload', () => {
    const bytes = encodeWill(will(0, Uint8Array.of(1, 2, 3)), id)
    for (let length = 0; length < bytes.length; length++) {
      assert.equal(decodeWill(bytes.subarray(0, length)), undefined)
    }
    const other = Uint8Array.from(bytes)
    other[0] = 3
    assert.equal(decodeWill(other), undefined)
  })
})
