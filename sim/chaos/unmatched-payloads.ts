import { sessionKeyOf } from '../../src/storage/integrity/damage-log.ts'
import { payloadKey, PAYLOADS_PREFIX } from '../../src/storage/payloads/payload-rows.ts'
import { SESSIONS_PREFIX } from '../../src/storage/session-keys.ts'
import { decodeQueueEntry } from '../../src/storage/session-record-codec.ts'
import type { CrashDisk } from '../world/crash-disk.ts'

/** See `FinalNodeState.unmatchedPayloads`. Damaged rows that await their repair cannot be matched, so such a disk counts as 0. */
export function countUnmatchedPayloads({ entries, hasRot }: CrashDisk): number {
  if (hasRot) return 0
  const referenced = new Set<string>()
  for (const [key, value] of entries) {
    if (!key.startsWith(SESSIONS_PREFIX) || sessionKeyOf(key)?.type !== 'queued') continue
    const row = decodeQueueEntry(key, value, 0)
    if ('reference' in row) referenced.add(payloadKey(row.reference))
  }
  const leaked = [...entries.keys()].filter(key => key.startsWith(PAYLOADS_PREFIX) && !referenced.has(key))
  return leaked.length + [...referenced].filter(key => !entries.has(key)).length
}
