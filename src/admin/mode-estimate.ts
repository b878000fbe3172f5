/** Judges whether etcd can carry the subscriptions of a cluster. */
import { limits } from '../../core/limits.ts'
import type { ModeRefusal, SubscriptionMode, SwitchCheck } from '../../core/ports/subscription-mode.ts'
import type { ModeEstimateView, ModeLoadView } from '../schemas/admin/mode.ts'
import { tenths } from '../observability/stats-range.ts'

interface Evidence extends SwitchCheck {
  readonly mode: SubscriptionMode
  readonly to: SubscriptionMode
  readonly isSwitching: boolean
  readonly load: Omit<ModeLoadView, 'nodeId' | 'unresponsive'>
  readonly missing: Pick<ModeEstimateView, 'unresponsive' | 'outdated' | 'down'>
}

export type SwitchEstimate = Omit<ModeEstimateView, 'nodeId' | 'refusal'> & Pick<SwitchCheck, 'refusal'>

export function estimateSwitch(evidence: Evidence): SwitchEstimate {
  const { mode, to, load, missing, store, isSwitching } = evidence
  const { members, windowMs, snapshotBytes, historyBytes } = load
  const quota = { bytes: store.quotaBytes ?? null, source: store.quotaSource ?? 'reported' }
  const inUseBytes = store.quotaSource === 'hidden' ? null : store.sizeInUseBytes
  const addedBytes = snapshotBytes + historyBytes
  const sizeBytes = {
    // In etcd mode, the bytes in use already include the subscriptions.
    estimate:
      mode === 'etcd' ? Math.max(store.sizeInUseBytes, addedBytes) : store.sizeInUseBytes + addedBytes,
    limit: quota.bytes === null ? null : Math.floor(quota.bytes * limits.etcdQuotaShareMax),
  }
  const writesPerSecond = {
    estimate: tenths(load.writesPerSecond),
    limit: limits.etcdModeWritesPerSecondMax,
  }
  const watchEventsPerSecond = {
    // Every other member sees each log value twice: when it is written, and when a snapshot deletes it.
    estimate: tenths(2 * load.logWritesPerSecond * Math.max(0, members - 1)),
    limit: limits.etcdModeWatchEventsPerSecondMax,
  }
  const figures = { sizeBytes, writesPerSecond, watchEventsPerSecond }
  const isExceeded = Object.values(figures).some(({ estimate, limit }) => limit !== null && estimate > limit)
  const complete = inUseBytes !== null && Object.values(missing).every(nodes => nodes.length === 0)
  const startsEtcd = to === 'etcd' && mode !== to && !isSwitching
  const refusal = evidence.refusal ?? (startsEtcd ? sizeRefusal(sizeBytes) : undefined)
  const lacksSpace = refusal !== undefined && ['quota', 'full', 'alarm'].includes(refusal.refusal)
  const fitsEtcd = isExceeded || lacksSpace ? false : complete ? true : null
  return {
    mode,
    to,
    fits: to === 'gossip' || fitsEtcd,
    complete,
    refusal,
    members,
    windowMs,
    inUseBytes,
    snapshotBytes,
    historyBytes,
    quota,
    ...figures,
    ...missing,
  }
}

function sizeRefusal({ estimate, limit }: ModeEstimateView['sizeBytes']): ModeRefusal | undefined {
  if (limit === null || estimate <= limit) return undefined
  const detail = `etcd would grow to about ${tenths(estimate / 2 ** 20)} MiB, and the limit is ${tenths(limit / 2 ** 20)} MiB`
  return { isAccepted: false, refusal: 'quota', detail }
}
