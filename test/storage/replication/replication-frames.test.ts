import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import type { StoreOperation } from '../../../core/ports/storage/store.ts'
import {
  decodeReplicationFrame,
  encodeControl,
  encodeIndex,
  encodeOperations,
  encodeState,
} from '../../../src/storage/replication/replication-frames.ts'
import { Replica } from '../../../src/storage/replication/replica.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'

const SEED = 20_261_225

const count = fc.oneof(fc.nat(5), fc.maxSafeNat())
const key = fc.string({ unit: 'binary', maxLength: 20 }).map(text => `session/${text.toWellFormed()}`)
const operation: fc.Arbitrary<StoreOperation> = fc.oneof(
  key.map(deleted => ({ type: 'del', key: deleted }) as const),
  fc
    .tuple(key, fc.uint8Array({ maxLength: 40 }))
    .map(([written, value]) => ({ type: 'put', key: written, value: Buffer.from(value) }) as const),
)
const operations = fc.array(operation, { maxLength: 5 })
const indexRow = fc.record({ key, fingerprint: fc.bigInt(0n, 2n ** 64n - 1n) })

const validFrame: fc.Arbitrary<Uint8Array> = fc.oneof(
  fc.constantFrom('ask', 'compare').map(type => encodeControl({ type })),
  fc
    .tuple(fc.constantFrom('group', 'rows'), count, operations)
    .map(fields => encodeOperations(...fields)[0] as Uint8Array),
  fc.tuple(fc.array(indexRow, { maxLength: 5 }), fc.boolean()).map(fields => encodeIndex(...fields)),
  fc.array(key, { maxLength: 5 }).map(keys => encodeControl({ type: 'need', keys })),
  fc.record({ name: key, incarnation: count, number: count }).map(state => encodeState(state)),
  count.map(number => encodeControl({ type: 'level', number })),
  fc.tuple(count, key).map(([number, run]) => encodeControl({ type: 'level', number, run })),
  fc.tuple(count, key).map(([number, run]) => encodeControl({ type: 'resume', number, run })),
  count.map(lineMs => encodeControl({ type: 'beat', lineMs, written: lineMs })),
)

/** A valid frame with up to four bytes overwritten, sometimes truncated. */
const damagedFrame = fc
  .tuple(
    validFrame,
    fc.array(fc.tuple(fc.nat(), fc.oneof(fc.constantFrom(0x7f, 0xff), fc.nat(255))), { maxLength: 4 }),
    fc.option(fc.nat(60)),
  )
  .map(([frame, overwrites, length]) => {
    const bytes = Uint8Array.from(frame)
    for (const [at, value] of overwrites) bytes[at % bytes.length] = value
    return bytes.subarray(0, length ?? bytes.length)
  })

describe('Replication frames', () => {
  it('round-trip the operations of a commit group', async () => {
    await fc.assert(
      fc.property(count, operations, (number, sent) => {
        const frames = encodeOperations('group', number, sent).map(decodeReplicationFrame)
        assert.deepEqual(frames, [{ type: 'group', number, operations: sent, hasMore: false }])
      }),
      { seed: SEED },
    )
  })

  it('are decoded with safe numeric fields or rejected, without throwing, when corrupted or random', async () => {
    await fc.assert(
      fc.property(fc.oneof(damagedFrame, fc.uint8Array({ maxLength: 60 })), bytes => {
        const frame = decodeReplicationFrame(bytes)
        if (frame === undefined) return
        if ('number' in frame) assert.ok(Number.isSafeInteger(frame.number) && frame.number >= 0)
        if ('incarnation' in frame)
          assert.ok(Number.isSafeInteger(frame.incarnation) && frame.incarnation >= 0)
        if ('lineMs' in frame) assert.ok(Number.isFinite(frame.lineMs))
      }),
      { seed: SEED, numRuns: 20_000 },
    )
  })

  it('never make a Replica report a failure or reopen under another name, in any order and even when corrupted', async () => {
    const frames = fc.array(fc.oneof(validFrame, damagedFrame), { maxLength: 30, size: 'max' })
    await fc.assert(
      fc.property(frames, async received => {
        const clock = new VirtualClock()
        const store = new MemoryStore({ clock })
        const options = { random: new SeededRandom(1), machineRun: '', changesBytesMax: 200 }
        const open = async (): Promise<Replica> => {
          const opening = Replica.open(store, options)
          await clock.advance(10)
          return opening
        }
        const replica = await open()
        replica.linked({
          reply: reply => assert.ok(decodeReplicationFrame(reply)),
          fail: reason => assert.fail(reason),
        })
        for (const frame of received.map(decodeReplicationFrame)) {
          if (frame !== undefined) replica.take(1, frame)
          await clock.advance(1)
        }
        assert.equal((await open()).name, replica.name)
      }),
      { seed: SEED, numRuns: 200 },
    )
  })
})
