/** Finds the configuration keys whose defaults are too low for a workload, also after the failure of one node. */
import { IN_USE_MAX } from '../../coordination/store/store-size.ts'
import { limits } from '../../core/limits.ts'
import {
  clientWorkers,
  hasDedicatedWorker,
  SHARED_INDEX_MESSAGES_MIN,
  workersPerIndex,
  type CapacityPlan,
} from './capacity-plan.ts'
import { peakUse, type Load } from './resources.ts'
import { bytesPerRetained, RETAINED_HOLDERS } from './retained-load.ts'

/** Limits are set this far above the estimate, because clients and topics are not spread evenly. */
const HEADROOM = 1.25
/** Assumed size of a will in etcd, and of the topic and headers that accompany a payload. */
/** A single backlog stops at a fifth of the free space (PROTOCOL 1.17). */
const DISK_PER_BACKLOG = 5
const SMALL_RECORD_BYTES = 256
/** A process keeps at most this many file descriptors for itself. */
const RESERVED_FILES = 4096
/** etcd's own default quota, and the memory that a voter leaves to a managed etcd unless the quota is set. */
const ETCD_QUOTA_BYTES = 2 ** 31

export interface RequiredSetting {
  readonly key: string
  readonly default: number | false
  readonly required: number | 'off' | true
}

interface Demand {
  readonly key: string
  readonly default: number
  /** The largest value that the key accepts. */
  readonly max: number
  readonly use: number
}

export function requiredSettings(plan: CapacityPlan, load: Load): RequiredSetting[] {
  const { workers } = plan.asked
  const raised = [
    { key: 'node.workers', default: 1, required: workers },
    ...demandsOf(plan).map(({ use, max, ...setting }) => ({
      ...setting,
      required: Math.min(max, withHeadroom(use)),
    })),
    { key: 'coordination.etcd.quotaBytes', default: ETCD_QUOTA_BYTES, required: etcdQuotaNeeded(plan, load) },
  ].filter(setting => setting.required > setting.default)
  const dedicated = { key: 'node.dedicatedIndexWorker', default: false, required: true } as const
  return [...raised, ...(hasDedicatedWorker(plan) ? [dedicated] : []), ...sharingSettings(plan)]
}

/** Returns the quota to set, or 0 if etcd is small enough for the defaults. */
export function etcdQuotaNeeded(plan: CapacityPlan, load: Load): number {
  const bytes = Math.max((HEADROOM * peakUse(load, 'etcd size')) / IN_USE_MAX, peakUse(load, 'etcd memory'))
  return bytes <= ETCD_QUOTA_BYTES
    ? 0
    : Math.max(limits.managedEtcdQuotaBytes, Math.round(plan.limits.etcdQuotaGb * 1e9))
}

/** The threshold needs a setting only if `--shared-retained-index` contradicts its default. */
function sharingSettings({ asked, devices }: CapacityPlan): RequiredSetting[] {
  const isShared = devices.sharedRetainedIndex === 1
  const isSharedByDefault = asked.clients * asked.retainedPerClient >= SHARED_INDEX_MESSAGES_MIN
  if (asked.workers === 1 || isShared === isSharedByDefault) return []
  return [
    {
      key: 'retained.sharedIndexMessagesMin',
      default: SHARED_INDEX_MESSAGES_MIN,
      required: isShared ? 0 : 'off',
    },
  ]
}

/** Returns the keys whose largest accepted value is too low for the workload. */
export function exhaustedSettings(plan: CapacityPlan): string[] {
  return demandsOf(plan)
    .filter(({ use, max }) => use > max)
    .map(({ key }) => key)
}

export function openFilesNeeded(plan: CapacityPlan): number {
  return withHeadroom(connectionsPerWorker(plan) + RESERVED_FILES)
}

/** Returns the free disk space at which the share of the disk holds a durable queue's backlog. */
export function queueDiskBytesNeeded({ asked }: CapacityPlan): number {
  return withHeadroom(
    DISK_PER_BACKLOG *
      (asked.durableWaiting / asked.durableQueues) *
      (asked.messageBytes + SMALL_RECORD_BYTES),
  )
}

export function settingsYaml(settings: readonly RequiredSetting[]): string {
  return yamlLines(settings, 0).join('\n')
}

function yamlLines(settings: readonly RequiredSetting[], depth: number): string[] {
  const groups = Map.groupBy(settings, ({ key }) => key.split('.')[depth]!)
  return [...groups].flatMap(([name, group]) => {
    const { key, required } = group[0]!
    if (key.split('.').length === depth + 1) return [`${name}: ${JSON.stringify(required)}`]
    return [`${name}:`, ...yamlLines(group, depth + 1).map(line => `  ${line}`)]
  })
}

function demandsOf(plan: CapacityPlan): Demand[] {
  const { asked, workload, devices } = plan
  const connections = connectionsPerWorker(plan)
  const retained = asked.clients * asked.retainedPerClient
  // Workers begin to share an index only if the limit allows for an extra copy of each large payload.
  const holders = (survivingNodes(plan) * asked.workers * RETAINED_HOLDERS) / (RETAINED_HOLDERS + 1)
  const retainedBytes = retained * bytesPerRetained({ ...workload, nodes: holders }, workersPerIndex(plan))
  const retainedPayloadMax = retained === 0 ? 0 : Math.max(asked.retainedSmallBytes, asked.retainedLargeBytes)
  const packetBytes = Math.max(asked.messageBytes, retainedPayloadMax + SMALL_RECORD_BYTES)
  const storedWills = asked.nodes === 1 ? 0 : connections * devices.willShare * (1 - asked.persistentShare)
  return [
    { key: 'mqtt.connectionsMax', default: 1_000_000, max: 10_000_000, use: connections },
    { key: 'mqtt.packetBytesMax', default: 2 ** 20, max: limits.packetBytesMax, use: packetBytes },
    {
      key: 'sessions.storedWillBytesMax',
      default: 2 ** 26,
      max: 2 ** 40,
      use: storedWills * SMALL_RECORD_BYTES,
    },
    { key: 'retained.messagesMax', default: 1_000_000, max: 100_000_000, use: retained },
    { key: 'retained.bytesMax', default: 2 ** 30, max: 2 ** 40, use: retainedBytes },
  ]
}

/** Each worker applies the limits on connections and open files by itself. */
function connectionsPerWorker(plan: CapacityPlan): number {
  return (plan.asked.clients * (1 - plan.memory.offlineShare)) / (survivingNodes(plan) * clientWorkers(plan))
}

function survivingNodes({ asked }: CapacityPlan): number {
  return Math.max(1, asked.nodes - 1)
}

/** Also rounds up to two significant digits. */
function withHeadroom(use: number): number {
  const step = 10 ** Math.max(0, Math.floor(Math.log10(use * HEADROOM)) - 1)
  return Math.ceil((use * HEADROOM) / step) * step
}
