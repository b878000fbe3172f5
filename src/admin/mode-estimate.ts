/** Judges whether etcd can carry the subscriptions of a cluster. */
import { limits } from '../../core/limits.ts'
import type { SubscriptionMode, SwitchCheck } from '../../core/ports/subscription-mode.ts'
import type { ModeEstimateView, ModeLoadView } from '../schemas/admin/mode.ts'

interface Evidence extends SwitchCheck {
  readonly mode: SubscriptionMode
  readonly to: SubscriptionMode
  readonly load: Omit<ModeLoadView, 'nodeId' | 'silent'>
  readonly missing: Pick<ModeEstimateView, 'silent' | 'outdated' | 'down'>
  /** The quota in etcd's metrics. */
  readonly exportedQuotaBytes: number | undefined
}

export function estimateSwitch(evidence: Evidence): Omit<ModeEstimateView, 'nodeId'> {
  const { mode, to, load, missing, store, refusal } = evidence
  const { members, windowMs, snapshotBytes, historyBytes } = load
  const quota = quotaOf(evidence)
  const inUseBytes = store.quotaSource === 'hidden' ? null : store.sizeInUseBytes
  const addedBytes = snapshotBytes + historyBytes
  const sizeBytes = {
    // In etcd mode, the bytes in use already include the subscriptions.
    estimate:
      mode === 'etcd' ? Math.max(store.sizeInUseBytes, addedBytes) : store.sizeInUseBytes + addedBytes,
    limit: quota.bytes === null ? null : Math.floor(quota.bytes * limits.etcdQuotaShareMax),
  }
  const writesPerSecond = {
    estimate: rounded(load.writesPerSecond),
    limit: limits.etcdModeWritesPerSecondMax,
  }
  const watchEventsPerSecond = {
    // Every other member sees each log value twice: when it is written, and when a snapshot deletes it.
    estimate: rounded(2 * load.logWritesPerSecond * Math.max(0, members - 1)),
    limit: limits.etcdModeWatchEventsPerSecondMax,
  }
  const figures = { sizeBytes, writesPerSecond, watchEventsPerSecond }
  const isExceeded = Object.values(figures).some(({ estimate, limit }) => limit !== null && estimate > limit)
  const complete = inUseBytes !== null && Object.values(missing).every(nodes => nodes.length === 0)
  const fitsEtcd = isExceeded || refusal?.refusal === 'quota' ? false : complete ? true : null
  return {
    ...{ mode, to, fits: to === 'gossip' || fitsEtcd, complete, refusal: refusal?.detail ?? null },
    ...{ members, windowMs, inUseBytes, snapshotBytes, historyBytes, quota },
    ...figures,
    ...missing,
  }
}

/** The lower quota counts: etcd enforces its own, and nodes refuse new sessions according to the one that they know. */
function quotaOf({ store, exportedQuotaBytes }: Evidence): ModeEstimateView['quota'] {
  return exportedQuotaBytes !== undefined && exportedQuotaBytes <= (store.quotaBytes ?? Infinity)
    ? { bytes: exportedQuotaBytes, source: 'reported' }
    : { bytes: store.quotaBytes ?? null, source: store.quotaSource ?? 'reported' }
}

function rounded(rate: number): number {
  return Math.round(10 * rate) / 10
}
