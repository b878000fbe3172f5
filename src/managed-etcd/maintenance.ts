import type { MemberReport } from '../../coordination/etcd/etcd-admin.ts'
import { faultReason } from '../../coordination/etcd/etcd-faults.ts'
import { managedQuotaBytes } from '../config/etcd-voters.ts'
import type { MemberContext } from './member-context.ts'

/** Smaller files are not defragmented, unless they take half of the quota. */
const DEFRAGMENT_BYTES_MIN = 100 * 2 ** 20
/** A file above this share of the quota keeps only `SHORT_HISTORY_MS` of history. Nodes refuse persistent sessions at 0.8. */
const SHORT_HISTORY_SHARE = 0.6
const SHORT_HISTORY_MS = 30_000
/** Such a file is defragmented once less than this share of the quota is in use, which ends the frequent compactions. */
const SHRINK_SHARE = 0.45
/** NOSPACE is disarmed when every file is below this share of the quota. */
const DISARM_SHARE = 0.9
const RETRY_MS = 60_000

/** Takes the next step, unless the previous one is still running. Never rejects. */
export type Maintenance = (leader: MemberReport, healthy: readonly MemberReport[]) => Promise<void>

/** Keeps etcd below its quota. Only the supervisor of etcd's leader calls it, so one member is defragmented at a time. */
export function maintenance({ admin, clock, logger, etcd }: MemberContext): Maintenance {
  const quotaBytes = managedQuotaBytes(etcd.quotaBytes)
  let lastSample: { readonly revision: number; readonly atMs: number } | undefined
  let compactedRevision = 0
  /** By member id: the value of `compactedRevision` when the member last had its turn. */
  const defragmentedAt = new Map<string, number>()
  let nextRunMs = -Infinity

  return async (leader, healthy) => {
    if (clock.now() < nextRunMs) return
    nextRunMs = Infinity
    try {
      await compactEarly(leader)
      if (leader.isFull && healthy.every(({ sizeBytes }) => sizeBytes < quotaBytes * DISARM_SHARE)) {
        await admin.disarmNoSpace(leader.url)
        logger.info('etcd has free space again; disarmed NOSPACE', { event: 'etcd.alarm-disarmed' })
      } else if (leader.isFull || healthy.length === leader.members.length)
        await defragmentOne(leader, healthy)
      nextRunMs = -Infinity
    } catch (error) {
      nextRunMs = clock.now() + RETRY_MS
      logger.warn('etcd maintenance failed; retrying in a minute', {
        event: 'etcd.maintenance-failed',
        reason: faultReason(error),
      })
    }
  }

  async function compactEarly({ url, revision, sizeBytes, isFull }: MemberReport): Promise<void> {
    const sample = lastSample
    if (sample !== undefined && clock.now() - sample.atMs < SHORT_HISTORY_MS) return
    lastSample = { revision, atMs: clock.now() }
    // A full etcd accepts no writes, so its history is not worth prolonging the outage.
    const target = isFull ? revision : sample?.revision
    if (target === undefined || (!isFull && sizeBytes < quotaBytes * SHORT_HISTORY_SHARE)) return
    await admin.compact(url, target).catch((error: unknown) => {
      if (!faultReason(error).includes('has been compacted')) throw error
    })
    compactedRevision = target
  }

  /** Defragmentation blocks a member, so the leader hands over its leadership and leaves its own turn to its successor. */
  async function defragmentOne(leader: MemberReport, healthy: readonly MemberReport[]): Promise<void> {
    const followers = healthy.filter(member => member !== leader)
    // With fewer than three members, a blocked one stalls the cluster.
    if (followers.length < 2 && !leader.isFull) return
    const target = [...followers, leader].find(member => isFragmented(member))
    if (target === undefined) return
    defragmentedAt.set(target.memberId, compactedRevision)
    if (target === leader && followers[0] !== undefined)
      return admin.moveLeader(leader.url, followers[0].memberId)
    await admin.defragment(target.url)
    logger.info('defragmented an etcd member', {
      event: 'etcd.defragmented',
      endpoint: target.url,
      formerSizeBytes: target.sizeBytes,
    })
  }

  function isFragmented({ memberId, sizeBytes, sizeInUseBytes, isFull }: MemberReport): boolean {
    if (sizeBytes < Math.min(DEFRAGMENT_BYTES_MIN, quotaBytes / 2)) return false
    // etcd 3.6 may not report the space that a compaction has freed until the next write, which a full etcd refuses.
    if (isFull && (defragmentedAt.get(memberId) ?? 0) < compactedRevision) return true
    const hasShortHistory = sizeBytes >= quotaBytes * SHORT_HISTORY_SHARE
    if (hasShortHistory && sizeInUseBytes < quotaBytes * SHRINK_SHARE) return true
    // etcd compares the quota with the size of the file, so near the quota a small gain is worthwhile too.
    const freeShareMin = sizeBytes >= quotaBytes * DISARM_SHARE ? 0.1 : 0.5
    return sizeBytes - sizeInUseBytes >= sizeBytes * freeShareMin
  }
}
