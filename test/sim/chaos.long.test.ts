import assert from 'node:assert/strict'
import { availableParallelism } from 'node:os'
import { chaos, type ChaosPlan, describeFailure } from '../../sim/chaos/chaos-command.ts'

const SEEDS = Number(process.env['SEEDS'] ?? 1000)
const FROM = Number(process.env['FROM'] ?? 1)

const defaults: ChaosPlan = {
  from: FROM,
  seeds: SEEDS,
  nodes: 3,
  minutes: 1,
  replicationFactor: 3,
  isRoaming: true,
  hasPowerCuts: true,
  isShrinking: false,
  threads: availableParallelism(),
  commit: 'this one',
}
const operated = { isOperated: true }
const retained = { ...operated, hasRetained: true, minutes: 2 }
const machineFaults = { hasQueues: true, hasUsers: true, hasMachineFaults: true, hasPowerCuts: false }

const plans: Record<string, Partial<ChaosPlan>> = {
  'no replication': { replicationFactor: 1, hasPowerCuts: false },
  'clients that stay on one node': { isRoaming: false },
  'clients that roam between nodes': {},
  'operator actions': operated,
  'storage.sync: batch': { ...operated, hasQueues: true, storageSync: 'batch' },
  'power cuts without replication': { replicationFactor: 1 },
  'durable queues': { hasQueues: true },
  'operator actions and durable queues': { ...operated, hasQueues: true },
  'a replication factor of 2': { ...operated, replicationFactor: 2 },
  'a sole replica that acknowledgements require': { ...operated, replicationFactor: 2, inSyncReplicasMin: 2 },
  'two machines': { ...operated, nodes: 2 },
  'five machines, of which acknowledgements require two': {
    ...operated,
    hasQueues: true,
    nodes: 5,
    replicationFactor: 3,
    inSyncReplicasMin: 2,
  },
  connectors: { ...operated, hasConnectors: true },
  'long-lived retained messages': retained,
  'replaced consumers': { ...operated, hasConsumers: true },
  losses: { ...operated, hasLosses: true },
  'device status': { ...operated, hasDeviceStatus: true },
  'device status without replication': {
    ...operated,
    hasDeviceStatus: true,
    replicationFactor: 1,
    hasPowerCuts: false,
  },
  'misconfigured machines': { isMisconfigured: true, hasDeviceStatus: true, hasPowerCuts: false },
  'mostly offline devices': { ...operated, hasDevices: true },
  'users, queues and machine faults at a replication factor of 2': { ...machineFaults, replicationFactor: 2 },
  'users, queues and machine faults at a replication factor of 3': {
    ...machineFaults,
    nodes: 4,
    replicationFactor: 3,
  },
  'full and hung disks': { diskFaults: 'only', hasPowerCuts: false },
  'full and hung disks among other faults': { ...operated, diskFaults: 'mixed', hasQueues: true },
  'long backlogs on small disks': { ...operated, hasSmallDisks: true },
  'long backlogs on small disks, with workers, queues, connectors and replaced consumers': {
    ...operated,
    workers: 2,
    hasSmallDisks: true,
    hasQueues: true,
    hasConnectors: true,
    hasConsumers: true,
  },
  'workers, operator actions and durable queues': { ...operated, hasQueues: true, workers: 2 },
  'workers and long-lived retained messages': { ...retained, workers: 2 },
  'a shared retained index, tenants and device status': {
    ...operated,
    workers: 2,
    hasSharedIndex: true,
    hasUsers: true,
    hasDeviceStatus: true,
  },
  'dedicated index workers, durable queues and device status': {
    ...operated,
    workers: 3,
    hasSharedIndex: true,
    hasDedicatedWorkers: true,
    hasQueues: true,
    hasDeviceStatus: true,
  },
}

describe(`${SEEDS} simulated clusters under faults @soak`, () => {
  for (const [title, plan] of Object.entries(plans))
    it(`keep every invariant with ${title}`, async function () {
      this.timeout(0)
      const { failed, backlogs } = await chaos({ ...defaults, ...plan }, () => undefined)
      assert.equal(failed.length, 0, failed.map(describeFailure).join('\n'))
      for (const [name, count] of Object.entries(backlogs ?? {})) assert.notEqual(count, 0, name)
    })
})
