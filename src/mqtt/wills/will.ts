import type { StoredLogin, WillRecord } from '../../../core/ports/storage/session-journal.ts'
import type { Publication } from '../../../core/publication.ts'

/** The message to publish when a connection closes without a DISCONNECT with 0x00 Normal disconnection (MQTT 5 section 3.1.2.5). */
export interface Will extends Pick<WillRecord, 'lostAtMs' | 'isLeftOut'> {
  readonly publication: Omit<Publication, 'expiresAtMs'>
  /** The Message Expiry Interval, counted from when the will is published. */
  readonly messageExpirySeconds: number | undefined
  readonly delaySeconds: number
  /** It is stored and migrates as `SessionRecord.login`. */
  readonly login?: StoredLogin | undefined
  /** Set if `delaySeconds` was reset to 0 when the will became due. It is not stored. */
  readonly wasDelayed?: boolean
}

export function willRecord(will: Will): WillRecord {
  return { ...will, publication: { ...will.publication, expiresAtMs: undefined } }
}
