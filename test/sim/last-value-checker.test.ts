import assert from 'node:assert/strict'
import type { QoS } from '../../core/qos.ts'
import { check } from '../../sim/checkers/all-checkers.ts'
import type { ConnectionRecord } from '../../sim/clients/history.ts'
import { OutcomeBuilder } from './support/outcome-builder.ts'

interface Race {
  /** The writes in the order in which the subscriber receives them. */
  readonly received: readonly ('stored' | 'other')[]
  readonly qos?: QoS
  readonly otherQos?: QoS
  /** Both writes are concurrent, unless this delays the one that is not stored. */
  readonly otherDelayMs?: number
  readonly connection?: Partial<ConnectionRecord>
  readonly isStoredDeletion?: boolean
}

/** Returns the names of the checkers that report a violation. */
function reports({
  received,
  qos = 1,
  otherQos = 1,
  otherDelayMs = 0,
  connection,
  isStoredDeletion = false,
}: Race): string[] {
  const race = new OutcomeBuilder()
  const subscriber = race.connect('dashboard', 'node-0', 0, connection)
  race.subscribe(subscriber, 't/+', 10)
  const writes = {
    stored: race.publish(race.connect('a', 'node-1', 0), 1, 100, {
      retain: true,
      qos,
      isEmpty: isStoredDeletion,
    }),
    other: race.publish(race.connect('b', 'node-2', 0), 1, 100 + otherDelayMs, {
      retain: true,
      qos: otherQos,
    }),
  }
  for (const [index, name] of received.entries())
    race.deliver(subscriber, writes[name], 2000 + index, writes[name].isEmpty ? { payload: '' } : {})
  const values = [new Map(isStoredDeletion ? [] : [['t/1', 'a-1']])]
  const contested = { history: race.history, lostMachines: 0, holderCount: 2, values }
  return check({ ...new OutcomeBuilder().build(), contested }).map(({ checker }) => checker)
}

describe('the checkers of retained topics with two writers', () => {
  const cases: readonly (readonly [title: string, race: Race, ...checkers: string[]])[] = [
    ['accept the stored write last', { received: ['other', 'stored'] }],
    ['accept a repeat after an older write', { received: ['stored', 'other', 'stored'] }],
    ['accept an older write after a QoS 2 delivery', { received: ['stored', 'other'], qos: 2 }],
    [
      'accept a missed QoS 0 write if the connection ended soon afterwards',
      { received: ['other'], qos: 0, connection: { lastWrittenMs: 2000, closedMs: 3000 } },
    ],
    [
      'accept a repeat whose older QoS 0 write was lost with the previous connection',
      { received: ['stored', 'stored'], otherQos: 0, connection: { connackMs: 1900 } },
    ],
    [
      'report that repeat without a reconnect',
      { received: ['stored', 'stored'], otherQos: 0 },
      'retained-repeats',
    ],
    ['report an older write last', { received: ['stored', 'other'] }, 'last-value'],
    [
      'report an older write after a deletion',
      { received: ['stored', 'other'], isStoredDeletion: true },
      'last-value',
    ],
    [
      'report a QoS 0 write that a connected subscriber missed',
      { received: ['other'], qos: 0 },
      'last-value',
    ],
    [
      'report it also if the connection ended much later',
      { received: ['other'], qos: 0, connection: { lastWrittenMs: 50_000, closedMs: 51_000 } },
      'last-value',
    ],
    [
      'report a repeat that follows no other write',
      { received: ['other', 'stored', 'stored'] },
      'retained-repeats',
    ],
    [
      'report a repeat after a newer write',
      { received: ['stored', 'other', 'stored'], otherDelayMs: 1000 },
      'retained-repeats',
    ],
    ['report a repeat at QoS 0', { received: ['stored', 'other', 'stored'], qos: 0 }, 'retained-repeats'],
    ['report a repeat at QoS 2', { received: ['stored', 'other', 'stored'], qos: 2 }, 'retained-repeats'],
    ['report an acknowledged write that was dropped', { received: ['stored'] }, 'retained-repeats'],
  ]
  for (const [title, race, ...checkers] of cases) it(title, () => assert.deepEqual(reports(race), checkers))
})
