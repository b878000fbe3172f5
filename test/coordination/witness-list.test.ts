import assert from 'node:assert/strict'
import { decodeWitnesses, WitnessList } from '../../coordination/peer-leases/witness-list.ts'
import { CoordinationKeys, type IncarnationRef } from '../../coordination/records/keys.ts'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { CoordinationStore, CoordinationTransaction } from '../../src/core/ports/coordination-store.ts'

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

  beforeEach(async () => {
    clock = new VirtualClock()
    isResponding = isReachable = true
    const transact = ({ success: [put] }: CoordinationTransaction): Promise<unknown> => {
      if (isReachable && put?.type === 'put') stored = namesOf(decodeWitnesses(put.value))
      return Promise.resolve(
        isResponding ? { outcome: 'done', result: { succeeded: true } } : { outcome: 'unknown' },
      )
    }
    const store = { transact, range: () => Promise.resolve({ entries: [] }) } as unknown as CoordinationStore
    const context = { store, clock, random: new SeededRandom(1), keys: new CoordinationKeys('test') }
    list = new WitnessList({ ...context, nodeId: 'a' }, witnesses => (relied = namesOf(witnesses)))
    list.want(refs('b'))
    list.start({ nodeId: 'a', incarnation: 1 }, () => false)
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
})
