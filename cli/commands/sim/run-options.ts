import type { InferredOptionTypes } from 'yargs'
import { UsageError } from '../../errors.ts'
import { wholeNumber } from './numbers.ts'
import { JSON_OPTION, TEXT, toggle } from '../../define-command.ts'
import type { ChaosOptions } from '../../../sim/chaos/chaos-run.ts'

/** Options shared by `sim chaos` and `sim replay`: a seed reproduces a run only with the same settings. */
export const runOptions = {
  nodes: { ...TEXT, default: '3', describe: 'brokers in the simulated cluster, 2 to 20' },
  'node-workers': {
    ...TEXT,
    default: '1',
    describe: 'workers per broker, 1 to 16; a fault hits one worker or its whole machine',
  },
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
  operator: toggle('also switch the subscription mode, and drain and restart brokers, during the run'),
  'replication-factor': {
    ...TEXT,
    defaultDescription: '3',
    describe:
      '1 to 3; with 2, faults include the permanent loss of a broker and its disk, and with 3, of two brokers',
  },
  'in-sync-replicas-min': {
    ...TEXT,
    describe:
      'with 2, acknowledgements always wait while no replica is in sync, and with 1 never; unset as in sessions.inSyncReplicasMin',
  },
  queues: toggle('add a durable queue workload whose consumers acknowledge, reject, time out or crash'),
  connectors: toggle('add connectors whose destinations go down, time out and reject messages'),
  retained: toggle(
    'add long-lived retained messages, and shutdowns that outlast tombstones; best with --minutes 2',
  ),
  'device-status': toggle('add devices with a retained "online" message and a retained "offline" will'),
  consumers: toggle('add shared subscriptions whose consumers hang and are replaced under new client ids'),
  losses: toggle('add subscribers whose messages and sessions expire, and check the loss records'),
  'small-disks': toggle('add long backlogs, which reach their share of small disks'),
  'shared-index': toggle(
    'share the retained index in every seed, and crash first workers; needs --node-workers',
  ),
  'dedicated-index-worker': toggle(
    'set node.dedicatedIndexWorker, and switch it at restarts in odd seeds; needs --shared-index',
  ),
  devices: toggle(
    'add mostly offline devices, whose sessions a node loads and verifies while it already serves',
  ),
  users: toggle('add users and tenants, whose access an operator revokes and restores'),
  'power-cuts': toggle('add power cuts of one machine, and of all machines at once'),
  'storage-sync': {
    type: 'string',
    choices: ['always', 'batch'],
    default: 'always',
    describe: 'storage.sync; with batch, a power cut hits one machine and loses its latest commits',
  },
  'machine-faults': toggle(
    'add damaged, outdated and full disks, cloned machines and pauses of the whole cluster',
  ),
  misconfigured: toggle(
    'add an unreachable new node and skewed clocks, and check availability and device status',
  ),
  'disk-faults': {
    type: 'string',
    choices: ['only', 'mixed'],
    requiresArg: true,
    describe:
      'inject full and hung disks, instead of the other faults or mixed with them, and check availability',
  },
  json: JSON_OPTION,
} as const

export function runOf(argv: InferredOptionTypes<typeof runOptions>): Omit<ChaosOptions, 'seed'> {
  const { nodes, minutes, hours, 'power-cuts': hasPowerCuts } = argv
  const replicationFactor = argv['replication-factor'] ?? '3'
  const inSyncReplicasMin = argv['in-sync-replicas-min']
  if (minutes !== undefined && hours !== undefined)
    throw new UsageError('--minutes and --hours are mutually exclusive')
  if (hasPowerCuts && argv['storage-sync'] === 'batch' && replicationFactor === '1')
    throw new UsageError(
      '--power-cuts with --storage-sync batch needs --replication-factor 2: only a replica restores the lost writes',
    )
  if (argv['disk-faults'] === 'only' && (hasPowerCuts || argv.operator || argv['machine-faults']))
    throw new UsageError(
      '--operator, --power-cuts and --machine-faults add other faults: use --disk-faults mixed',
    )
  if (argv['shared-index'] && (Number(nodes) < 3 || Number(argv['node-workers']) < 2))
    throw new UsageError('--shared-index needs at least --nodes 3 and --node-workers 2')
  if (argv['shared-index'] && argv['disk-faults'] === 'only')
    throw new UsageError('--shared-index adds other faults: use --disk-faults mixed')
  if (argv['dedicated-index-worker'] && !argv['shared-index'])
    throw new UsageError('--dedicated-index-worker needs --shared-index')
  return {
    nodes: wholeNumber('nodes', nodes, 2, 20),
    workers: wholeNumber('node-workers', argv['node-workers'], 1, 16),
    minutes:
      hours === undefined
        ? wholeNumber('minutes', minutes ?? '1', 1, 600)
        : 60 * wholeNumber('hours', hours, 1, 24),
    isRoaming: argv.clients === 'roaming',
    isOperated: argv.operator,
    replicationFactor: wholeNumber('replication-factor', replicationFactor, 1, 3),
    inSyncReplicasMin:
      inSyncReplicasMin === undefined
        ? undefined
        : wholeNumber('in-sync-replicas-min', inSyncReplicasMin, 1, Math.min(2, Number(replicationFactor))),
    hasQueues: argv.queues,
    hasConnectors: argv.connectors,
    hasRetained: argv.retained,
    hasDevices: argv.devices,
    hasDeviceStatus: argv['device-status'] || argv.misconfigured,
    hasConsumers: argv.consumers,
    hasLosses: argv.losses,
    hasSmallDisks: argv['small-disks'],
    hasSharedIndex: argv['shared-index'],
    hasDedicatedWorkers: argv['dedicated-index-worker'],
    hasUsers: argv.users,
    hasPowerCuts,
    storageSync: argv['storage-sync'],
    hasMachineFaults: argv['machine-faults'],
    isMisconfigured: argv.misconfigured,
    diskFaults: argv['disk-faults'],
  }
}
