import type { DamageOutcome, DamageReport } from '../../../core/damage-report.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import type { KeyRange } from '../../../core/ports/storage/store.ts'
import { queueNameOf } from '../../../core/queues/queue-names.ts'
import { PAYLOADS_PREFIX } from '../payloads/payload-rows.ts'
import { parseKey, SESSIONS_PREFIX, type SessionKey } from '../session-keys.ts'
import { OUTBOX_PREFIX } from '../store-outbox-journal.ts'
import { RETAINED_PREFIX } from '../store-retained-journal.ts'
import { WEBHOOKS_PREFIX } from '../store-webhook-journal.ts'
import { isSingleKey, overlaps, rangeOfPrefix } from '../../../core/key-ranges.ts'

/** Logs, names and counts the outcomes of one store's damage. */
export class DamageLog {
  readonly #report: DamageReport
  readonly #logger: Logger
  readonly #irreplaceable: readonly KeyRange[]

  /** `isStandalone`: no other member has the retained messages. */
  constructor(report: DamageReport, logger: Logger, isStandalone: boolean) {
    this.#report = report
    this.#logger = logger
    this.#irreplaceable = [
      OUTBOX_PREFIX,
      PAYLOADS_PREFIX,
      SESSIONS_PREFIX,
      WEBHOOKS_PREFIX,
      ...(isStandalone ? [RETAINED_PREFIX] : []),
    ].map(rangeOfPrefix)
  }

  fileRepaired(file: string): void {
    this.#add('repaired', `a block of the file ${file}`, 1)
  }

  repaired(range: KeyRange, count = 1): void {
    this.#add('repaired', describe(range), count)
  }

  discarded(range: KeyRange): void {
    this.#add('discarded', describe(range), 1)
  }

  /** Reports a record, or an unknown number of records in a range, that no replica could supply. */
  unrecoverable(range: KeyRange): void {
    const isLost = this.#irreplaceable.some(other => overlaps(range, other))
    this.#add(isLost ? 'lost' : 'discarded', describe(range), 1)
  }

  #add(outcome: DamageOutcome, record: string, count: number): void {
    this.#report.add({ outcome, record, count })
    if (outcome === 'lost')
      this.#logger.error('a damaged record has no good copy and is lost; check the disk', {
        event: 'storage.record-lost',
        record,
      })
    else if (outcome === 'discarded')
      this.#logger.warn(
        'discarded a damaged record that is rebuilt, or fetched from other members; check the disk',
        { event: 'storage.record-discarded', record },
      )
    else
      this.#logger.warn('repaired damaged data; check the disk', { event: 'storage.repaired', record, count })
  }
}

/** Returns undefined if the key is not a well-formed key of the session journal. */
export function sessionKeyOf(key: string): SessionKey | undefined {
  try {
    return parseKey(key)
  } catch {
    return undefined
  }
}

const SESSION_PARTS = {
  session: 'the session record',
  subscription: 'subscriptions',
  received: 'a QoS 2 packet identifier',
  will: 'the will',
  known: 'a deduplication id',
}

function describe(range: KeyRange): string {
  const quoted = (text: string): string => JSON.stringify(text.replace(/\0$/, ''))
  const key = range.from
  if (!isSingleKey(range)) return `unreadable records between ${quoted(key)} and ${quoted(range.to)}`
  if (key.startsWith(RETAINED_PREFIX))
    return `the retained message of ${quoted(key.slice(RETAINED_PREFIX.length))}`
  if (key.startsWith(PAYLOADS_PREFIX))
    return `the shared payload ${quoted(key.slice(PAYLOADS_PREFIX.length))} of queued messages`
  if (key.startsWith(OUTBOX_PREFIX)) {
    const [, nodeId = '', position] = key.split('/')
    return `message ${Number(position)} of the outbox for ${quoted(nodeId)}`
  }
  const parsed = sessionKeyOf(key)
  if (parsed === undefined) return `the record ${quoted(key)}`
  const queue = queueNameOf(parsed.clientId)
  const owner = queue === undefined ? `client ${quoted(parsed.clientId)}` : `queue ${quoted(queue)}`
  return `${parsed.type === 'queued' ? `message ${parsed.position}` : SESSION_PARTS[parsed.type]} of ${owner}`
}
