import type { CoordinationStoreStatus } from '../../core/ports/coordination-store.ts'
import { ProtobufReader } from './protobuf-reader.ts'

/** etcd's default for `--quota-backend-bytes`. */
const DEFAULT_QUOTA_BYTES = 2 * 1024 ** 3

/**
 * Decodes one member's StatusResponse, including the quota that etcd 3.6 reports and etcd3 does not decode.
 * `quotaBytes`, if set, overrides it; 0 means no quota.
 */
export function decodeStatusResponse(bytes: Buffer, quotaBytes: number | undefined): CoordinationStoreStatus {
  const reader = new ProtobufReader(bytes)
  const alarms = new Set<string>()
  let version = ''
  let sizeBytes = 0
  let sizeInUseBytes = 0
  let reported = 0
  while (reader.at < bytes.length) {
    const field = reader.field()
    if (field === 2) version = reader.binary().toString()
    else if (field === 3) sizeBytes = reader.number()
    else if (field === 8) {
      const alarm = /alarm: ?(\w+)/.exec(reader.binary().toString())?.[1]
      if (alarm !== undefined) alarms.add(alarm)
    } else if (field === 9) sizeInUseBytes = reader.number()
    else if (field === 12) reported = Number(reader.longNumber())
    else reader.skip()
  }
  // Assume the default if the field is 0 or absent, as before etcd 3.6. A negative value means no quota.
  const quota = quotaBytes ?? (reported === 0 ? DEFAULT_QUOTA_BYTES : reported)
  return {
    sizeBytes,
    sizeInUseBytes: sizeInUseBytes > 0 ? sizeInUseBytes : sizeBytes,
    quotaBytes: quota > 0 ? quota : undefined,
    quotaSource: quotaBytes !== undefined ? 'configured' : reported === 0 ? 'assumed' : 'reported',
    alarm: alarms.size === 0 ? undefined : [...alarms].sort().join(', '),
    version,
  }
}
