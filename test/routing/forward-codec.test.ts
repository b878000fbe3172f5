import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import type { Publication } from '../../core/publication.ts'
import { eligibility } from '../../core/shared-members.ts'
import { everyGroup, everyGroupBut } from '../../routing/index/every-group.ts'
import { decodePublish, encodePublish, stampPublish } from '../../routing/wire/forward-codec.ts'
import { decodePosition } from '../../routing/wire/forward-frames.ts'

const publication = fc.record({
  topic: fc.string({ unit: 'grapheme', minLength: 1, maxLength: 40 }).filter(text => text.isWellFormed()),
  payload: fc.uint8Array({ maxLength: 300 }),
  qos: fc.constantFrom<0 | 1 | 2>(0, 1, 2),
  retain: fc.boolean(),
  properties: fc.option(fc.uint8Array({ minLength: 1, maxLength: 50 }), { nil: undefined }),
  remainingMs: fc.option(fc.integer({ min: 0, max: 2 ** 43 }), { nil: undefined }),
  sequence: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
})

describe('the forward codec', () => {
  it('round-trips a publication, with expiry as a remaining time', async () => {
    await fc.assert(
      fc.property(publication, ({ remainingMs, sequence, ...sent }) => {
        const original: Publication = {
          ...sent,
          publisher: 'someone',
          expiresAtMs: remainingMs === undefined ? undefined : 1000 + remainingMs,
        }
        const frame = encodePublish(original)
        stampPublish(frame, original.qos === 0 ? 0 : sequence, remainingMs ?? 0)
        const decoded = decodePublish(frame, 5000) // another node's clock
        assert.equal(decoded?.sequence, original.qos === 0 ? 0 : sequence)
        const { payload, properties, ...rest } = decoded.publication
        assert.deepEqual(rest, {
          topic: sent.topic,
          qos: sent.qos,
          retain: sent.retain,
          publisher: '',
          expiresAtMs: remainingMs === undefined ? undefined : 5000 + remainingMs,
        })
        assert.deepEqual(Uint8Array.from(payload), sent.payload)
        assert.deepEqual(properties && Uint8Array.from(properties), sent.properties)
        frame.fill(0xff)
        if (original.qos > 0)
          assert.deepEqual(Uint8Array.from(payload), sent.payload, 'kept beyond the frame')
      }),
    )
  })

  it('carries the publisher key by which a sticky shared subscription selects a member, if the message has one', () => {
    const message = {
      topic: 't',
      payload: new Uint8Array(3),
      qos: 0 as const,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: 'someone',
    }
    for (const target of [
      { group: 'g', filter: 't' },
      everyGroup,
      everyGroupBut([{ group: 'h', filter: '#' }]),
    ]) {
      for (const publisherKey of [0, 1, 0xffff_ffff]) {
        const decoded = decodePublish(encodePublish({ ...message, publisherKey }, target), 0)
        assert.deepEqual([decoded?.target, decoded?.publication.publisherKey], [target, publisherKey])
      }
      const decoded = decodePublish(encodePublish(message, target), 0)
      assert.deepEqual([decoded?.target, decoded?.publication.publisherKey], [target, undefined])
    }
    for (const key of ['', 'x', '-1', '100000000'])
      assert.equal(decodePublish(encodePublish(message, { group: `g\0${key}`, filter: 't' }), 0), undefined)
  })

  it('round-trips which members of a shared subscription may take a message, in a form that keeps the publisher key readable by older versions', () => {
    const message = {
      topic: 't',
      payload: new Uint8Array(3),
      qos: 0 as const,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: 'someone',
    }
    for (const among of [eligibility.ready, eligibility.connected, eligibility.keeping]) {
      const target = { group: 'g', filter: 't~9', among }
      for (const publisherKey of [undefined, 0xfedc_ba98]) {
        const frame = encodePublish({ ...message, publisherKey }, target)
        assert.deepEqual(decodePublish(frame, 0)?.target, target)
        const [name = ''] = /g\0[^\0]*~./.exec(Buffer.from(frame).toString('latin1')) ?? []
        assert.equal(Number.parseInt(name.slice(2), 16), publisherKey ?? 0)
      }
    }
    const later = encodePublish(message, { group: 'g\x000~7', filter: 't' })
    assert.deepEqual(decodePublish(later, 0)?.target, { group: 'g', filter: 't' })
  })

  it('round-trips the longest group names, with the publisher key 0 if the real one does not fit', () => {
    const message = {
      topic: 't',
      payload: Buffer.from('p'),
      qos: 0 as const,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: 'someone',
      publisherKey: 0xffff_ffff,
      isBacklog: true,
    }
    const keys = [65_523, 65_524, 65_526].map(length => {
      const target = { group: 'g'.repeat(length), filter: 't', among: eligibility.ready }
      const decoded = decodePublish(encodePublish(message, target), 0)
      assert.deepEqual([decoded?.target, decoded?.publication.payload], [target, message.payload])
      assert.equal(decoded?.publication.isBacklog, true)
      return decoded?.publication.publisherKey
    })
    assert.deepEqual(keys, [0xffff_ffff, 0, 0])
  })

  it('initializes every byte of a pooled frame', () => {
    const frame = encodePublish({
      topic: 't',
      payload: new Uint8Array(0),
      qos: 1,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: '',
    })
    // Kind, flags (QoS 1), sequence, `resizeNumber`, expiry, topic. Sequence and expiry are filled in on sending, but must not hold stale
    // bytes until then, because outboxes and migrations store unsent frames.
    assert.deepEqual(Array.from(frame), [4, 1, ...new Array<number>(16).fill(0), 0, 1, 0x74])
  })

  it('rejects a topic length that exceeds the frame, and never throws on corrupted or truncated frames', async () => {
    await fc.assert(
      fc.property(
        publication,
        fc.nat(),
        fc.integer({ min: 0, max: 255 }),
        fc.nat(),
        (sent, at, value, cut) => {
          const frame = encodePublish({ ...sent, publisher: '', expiresAtMs: undefined })
          stampPublish(frame, sent.qos === 0 ? 0 : 1, 0)
          frame[at % frame.length] = value
          const shortened = frame.subarray(0, cut % (frame.length + 1))
          decodePublish(frame, 0)
          decodePublish(shortened, 0)
          decodePosition(shortened)
        },
      ),
      { numRuns: 2000 },
    )
    const lying = encodePublish({
      topic: 't',
      payload: new Uint8Array(3),
      qos: 0,
      retain: false,
      properties: new Uint8Array(2),
      expiresAtMs: undefined,
      publisher: '',
    })
    lying[18] = 0xff // topic length
    assert.equal(decodePublish(lying, 0), undefined)
  })
})
