import { UsageError } from '../../errors.ts'
import { wholeNumber } from './numbers.ts'
import { JSON_OPTION, TEXT } from '../../common-options.ts'

/** Options shared by `sim chaos` and `sim replay`: a seed reproduces a run only with the same settings. */
export interface RunArguments {
  readonly nodes: string
  readonly minutes: string | undefined
  readonly hours: string | undefined
  readonly clients: string
  readonly operator: boolean
  readonly copies?: string
  readonly 'copies-min'?: string
  readonly queues: boolean
  readonly connectors: boolean
  readonly retained?: boolean
  readonly 'power-cuts'?: boolean
  readonly json: boolean
}

export const runOptions = {
  nodes: { ...TEXT, default: '3', describe: 'brokers in the simulated cluster, 2 to 20' },
  minutes: {
    ...TEXT,
    describe: 'virtual minutes of fault injection, up to 600 (default: 1); recovery time is added',
  },
  hours: { ...TEXT, describe: 'the same in hours, up to 24; a virtual hour takes about a minute' },
  clients: {
    type: 'string',
    choices: ['roaming', 'sticky'],
    default: 'roaming',
    describe: 'whether clients move between nodes with their sessions, or stay on one node',
  },
  operator: {
    type: 'boolean',
    default: false,
    describe: 'also switch the subscription mode, and drain and restart brokers, during the run',
  },
  copies: {
    ...TEXT,
    default: '2',
    describe:
      'replication factor, 1 to 3; with 2, faults include the permanent loss of a broker and its disk, and with 3, of two brokers',
  },
  'copies-min': {
    ...TEXT,
    default: '1',
    describe: 'with 2, acknowledgements wait while no replica is in sync',
  },
  queues: {
    type: 'boolean',
    default: false,
    describe: 'add a durable queue workload whose consumers acknowledge, reject, time out or crash',
  },
  connectors: {
    type: 'boolean',
    default: false,
    describe: 'add connectors whose destinations go down, time out and reject messages',
  },
  retained: {
    type: 'boolean',
    default: false,
    describe:
      'add long-lived retained messages, and shutdowns that outlast tombstones; best with --minutes 2',
  },
  'power-cuts': {
    type: 'boolean',
    default: false,
    describe: 'add power cuts, which lose the latest writes of a machine; needs --copies 2 or 3',
  },
  json: JSON_OPTION,
} as const

export function runOf({
  nodes,
  minutes,
  hours,
  clients,
  operator,
  copies = '2',
  'copies-min': copiesMin = '1',
  queues,
  connectors,
  retained = false,
  'power-cuts': hasPowerCuts = false,
}: RunArguments): {
  nodes: number
  minutes: number
  isRoaming: boolean
  isOperated: boolean
  copies: number
  copiesMin: number
  hasQueues: boolean
  hasConnectors: boolean
  hasRetained: boolean
  hasPowerCuts: boolean
} {
  if (minutes !== undefined && hours !== undefined)
    throw new UsageError('--minutes and --hours are mutually exclusive')
  if (hasPowerCuts && copies === '1')
    throw new UsageError('--power-cuts needs --copies 2: only a replica restores the lost writes')
  return {
    nodes: wholeNumber('nodes', nodes, 2, 20),
    minutes:
      hours === undefined
        ? wholeNumber('minutes', minutes ?? '1', 1, 600)
        : 60 * wholeNumber('hours', hours, 1, 24),
    isRoaming: clients === 'roaming',
    isOperated: operator,
    copies: wholeNumber('copies', copies, 1, 3),
    copiesMin: wholeNumber('copies-min', copiesMin, 1, Math.min(2, Number(copies))),
    hasQueues: queues,
    hasConnectors: connectors,
    hasRetained: retained,
    hasPowerCuts,
  }
}
