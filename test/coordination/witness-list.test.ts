import assert from 'node:assert/strict'
import { decodeWitnesses, WitnessList } from '../../coordination/peer-leases/witness-list.ts'
import { coordinationKeys, type IncarnationRef } from '../../coordination/records/keys.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { CoordinationStore, CoordinationTransaction } from '../../core/ports/coordination-store.ts'
import { RecordingLogger } from './support/./recording-logger.ts'
import { SimLeaders } from './support/sim-leaders.ts'

const refs = (names: string): IncarnationRef[] => Array.from(names, nodeId => ({ nodeId, incarnation: 1 }))
const namesOf = (witnesses: readonly IncarnationRef[] = []): string =>
  witnesses.map(({ nodeId }) => nodeId).join('')

describe('A witness list (the members that may grant a node peer leases) whose write is applied but not confirmed', () => {
  let clock: VirtualClock
  let list: WitnessList
  let stored: string
  let relied: string
  let isResponding: boolean
  let isReachable: boolean
  let revision: number
  /** Transactions that were sent while the store was unreachable. */
  let delayed: CoordinationTransaction[]

  function apply({ compare, success: [put] }: CoordinationTransaction): unknown {
    if (compare.some(test => test.target === 'modRevision' && test.revision !== revision))
      return { succeeded: false, results: [{ type: 'get', entry: { modRevision: revision } }] }
    if (put?.type === 'put') stored = namesOf(decodeWitnesses(put.value))
    return { succeeded: true, revision: ++revision }
  }

  beforeEach(async () => {
    clock = new VirtualClock()
    isResponding = isReachable = true
    revision = 0
    delayed = []
    const transact = (transaction: CoordinationTransaction): Promise<unknown> => {
      if (!isReachable) delayed.push(transaction)
      const result = isReachable ? apply(transaction) : undefined
      return Promise.resolve(isResponding ? { outcome: 'done', result } : { outcome: 'unknown' })
    }
    const store = { transact, range: () => Promise.resolve({ entries: [] }) } as unknown as CoordinationStore
    const context = { store, clock, random: new SeededRandom(1), keys: coordinationKeys('test') }
    list = new WitnessList(
      { ...context, nodeId: 'a', logger: new RecordingLogger() },
      witnesses => (relied = namesOf(witnesses)),
    )
    list.want(refs('b'))
    list.start(
      { nodeId: 'a', incarnation: 1 },
      () => false,
      () => undefined,
    )
    await clock.advance(10)
    isResponding = false
    list.want(refs('bc'))
    isReachable = false
  })

  it('still counts the witnesses of the unconfirmed write while later writes fail', async () => {
    list.want(refs('bd'))
    await clock.advance(10_000)
    assert.deepEqual({ stored, relied }, { stored: 'bc', relied: 'bcd' })
  })

  it('is written again when the members change back to the last confirmed list', async () => {
    list.want(refs('b'))
    isResponding = isReachable = true
    await clock.advance(10_000)
    assert.deepEqual({ stored, relied }, { stored: 'b', relied: 'b' })
  })

  it('disables peer leases from an unconfirmed empty list until a later write is confirmed', async () => {
    isResponding = isReachable = true
    await clock.advance(10_000)
    isResponding = false
    list.want([])
    isReachable = false
    assert.deepEqual({ stored, relied }, { stored: '', relied: '' })
    list.want(refs('b'))
    await clock.advance(10_000)
    assert.deepEqual({ stored, relied }, { stored: '', relied: '' })
    isResponding = isReachable = true
    await clock.advance(10_000)
    assert.deepEqual({ stored, relied }, { stored: 'b', relied: 'b' })
  })

  it('is not overwritten by a timed-out write that reaches the store after a later write was confirmed', async () => {
    await clock.advance(10_000)
    list.want(refs('c'))
    isResponding = isReachable = true
    await clock.advance(10_000)
    assert.notEqual(delayed.length, 0)
    delayed.forEach(apply)
    assert.deepEqual({ stored, relied }, { stored: 'c', relied: 'c' })
  })
})

describe('The witness list of a crashed incarnation', () => {
  it('is replaced by a death record when its node restarts', async () => {
    const cluster = new SimLeaders()
    const { clock, keys } = cluster
    await cluster.write([{ type: 'put', key: keys.relies('a', 1), value: Buffer.from('{}') }])
    const { store, logger } = cluster.create('a')
    const context = { nodeId: 'a', store, logger, clock, keys, random: new SeededRandom(1) }
    new WitnessList(context, () => undefined).start(
      { nodeId: 'a', incarnation: 2 },
      () => true,
      () => undefined,
    )
    await clock.advance(100)
    assert.deepEqual([cluster.keysWith('/relies/').length, cluster.keysWith('/dead/').length], [0, 1])
  })
})
