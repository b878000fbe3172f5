import assert from 'node:assert/strict'
import { judgePhase, PHASE_TIMEOUT_MS, type PhaseEvidence } from '../../coordination/mode/mode-judgement.ts'
import {
  aborted,
  beginSwitch,
  decodeAck,
  decodeMode,
  encodeAck,
  encodeMode,
  nextPhase,
  planOf,
  type ModeAck,
  type ModeRecord,
} from '../../coordination/records/mode-record.ts'

const INCARNATIONS = ['a/1', 'b/2', 'c/3']
const idle: ModeRecord = { mode: 'gossip', epoch: 4, current: undefined, last: undefined }
const begun = beginSwitch(idle, { to: 'etcd', nodeId: 'b', lives: INCARNATIONS }, 1000)

function currentOf({ current }: ModeRecord): NonNullable<ModeRecord['current']> {
  return current ?? assert.fail('no switch is under way')
}

/** Returns the record of a switch from gossip to etcd after `phases` completed phases. */
function after(phases: number): ModeRecord {
  let record = begun
  for (let i = 0; i < phases; i++) record = nextPhase(record, currentOf(record), INCARNATIONS, 1000 + i)
  return record
}

describe('the record of the subscription mode (whether subscriptions propagate by gossip or through etcd)', () => {
  it('round-trips through its encoding in every phase and after a switch', () => {
    const records = [idle, ...[0, 1, 2, 3, 4].map(after), aborted(begun, currentOf(begun), 'why', 2000)]
    for (const record of records) assert.deepEqual(decodeMode(encodeMode(record)), record)
    const ack: ModeAck = { epoch: 3, compared: INCARNATIONS, fault: 'x' }
    assert.deepEqual(decodeAck(encodeAck(ack)), ack)
  })

  it('decodes to undefined when truncated or invalid', () => {
    const { current } = begun
    for (const fields of [
      {},
      { mode: 'carrier pigeon', epoch: 1 },
      { mode: 'gossip', epoch: 0 },
      { mode: 'etcd', epoch: 5, current },
      { mode: 'gossip', epoch: 5, current: { ...current, phase: 'later' } },
      { mode: 'gossip', epoch: 5, current: { ...current, lives: [7] } },
    ])
      assert.equal(decodeMode(new TextEncoder().encode(JSON.stringify(fields))), undefined)
    assert.equal(decodeMode(encodeMode(begun).subarray(1)), undefined)
    assert.equal(decodeAck(new TextEncoder().encode('{"epoch":1}')), undefined)
  })

  it('keeps writing to the old mode until nodes read both modes, and increments the epoch in each phase', () => {
    assert.deepEqual(planOf(idle), { writes: ['gossip'], reads: ['gossip'], compares: undefined })
    const both = ['gossip', 'etcd']
    assert.deepEqual([0, 1, 2, 3].map(after).map(planOf), [
      { writes: both, reads: ['gossip'], compares: undefined },
      { writes: both, reads: ['gossip'], compares: 'etcd' },
      { writes: both, reads: both, compares: undefined },
      { writes: ['etcd'], reads: both, compares: undefined },
    ])
    assert.deepEqual(planOf(after(4)), { writes: ['etcd'], reads: ['etcd'], compares: undefined })
    assert.deepEqual(
      [0, 1, 2, 3, 4].map(phases => after(phases).epoch),
      [5, 6, 7, 8, 9],
    )
    assert.equal(after(4).last?.outcome, 'switched')
  })

  it('cannot abort a mode switch in its last phase, stop-old', () => {
    const record = after(3)
    assert.throws(() => aborted(record, currentOf(record), 'why', 1))
  })
})

describe('judgePhase, which advances or aborts a switch of the subscription mode', () => {
  const judge = (record: ModeRecord, evidence: Partial<PhaseEvidence>): ModeRecord | undefined =>
    judgePhase(record, currentOf(record), {
      incarnations: INCARNATIONS,
      acks: new Map(),
      elapsedMs: 0,
      isStoreFull: false,
      nowMs: 5000,
      ...evidence,
    })
  const acks = (epoch: number, compared: readonly string[] = INCARNATIONS): Map<string, ModeAck> =>
    new Map(INCARNATIONS.map(incarnation => [incarnation, { epoch, compared, fault: undefined }]))

  it('advances when every member has acknowledged the current epoch', () => {
    assert.equal(judge(begun, { acks: acks(5) })?.current?.phase, 'compare')
    assert.equal(judge(begun, { acks: acks(4) }), undefined)
    assert.equal(judge(begun, { acks: new Map([...acks(5)].slice(1)) }), undefined)
  })

  it('waits for a new member to acknowledge and, in the compare phase, for the other members to compare its routes', () => {
    const incarnations = [...INCARNATIONS, 'd/9']
    assert.equal(judge(begun, { incarnations, acks: acks(5) }), undefined)
    const comparing = after(1)
    const known = acks(6).set('d/9', { epoch: 6, compared: INCARNATIONS, fault: undefined })
    assert.equal(judge(comparing, { incarnations, acks: known }), undefined)
    const compared = acks(6, incarnations).set('d/9', { epoch: 6, compared: incarnations, fault: undefined })
    assert.equal(judge(comparing, { incarnations, acks: compared })?.current?.phase, 'cut-over')
  })

  it('aborts the switch if a member leaves before the stop-old phase', () => {
    const incarnations = ['a/1', 'c/3']
    for (const phases of [0, 1, 2]) {
      assert.match(judge(after(phases), { incarnations })?.last?.reason ?? '', /^b left during /)
    }
    assert.equal(judge(after(3), { incarnations }), undefined)
    assert.equal(judge(after(3), { incarnations, acks: acks(8) })?.mode, 'etcd')
  })

  it('treats a restarted node as a member that left', () => {
    assert.equal(
      judge(begun, { incarnations: ['a/1', 'b/7', 'c/3'] })?.last?.reason,
      'b left during write-both',
    )
  })

  it('aborts on a fault reported by a member, but not by a former member', () => {
    const faulty = acks(5).set('b/2', { epoch: 5, compared: [], fault: 'mismatch' })
    assert.equal(judge(begun, { acks: faulty })?.last?.reason, 'b: mismatch')
    const gone = acks(5).set('x/1', { epoch: 5, compared: [], fault: 'mismatch' })
    assert.equal(judge(begun, { acks: gone })?.current?.phase, 'compare')
  })

  it('aborts on a full store only when switching to etcd', () => {
    assert.match(judge(begun, { isStoreFull: true })?.last?.reason ?? '', /quota/)
    const back = beginSwitch({ ...idle, mode: 'etcd' }, { to: 'gossip', nodeId: 'b', lives: INCARNATIONS }, 0)
    assert.equal(judge(back, { isStoreFull: true }), undefined)
  })

  it('aborts the switch if the write-both phase takes a minute, but has no timeout in stop-old', () => {
    assert.equal(judge(begun, { elapsedMs: PHASE_TIMEOUT_MS - 1 }), undefined)
    assert.match(
      judge(begun, { elapsedMs: PHASE_TIMEOUT_MS })?.last?.reason ?? '',
      /^a, b, c did not finish write-both within 60 s$/,
    )
    assert.equal(judge(after(3), { elapsedMs: 10 * PHASE_TIMEOUT_MS }), undefined)
  })
})
