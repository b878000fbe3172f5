/**
 * Limits the space that this node's wills take in the coordination store.
 *
 * It counts and encodes but does not write. A will that does not fit is stored as a header only, and the journal
 * protects it instead (PROTOCOL 11.1). Invariant: a will that is stored in full stays so when it is rewritten.
 */
import type { ClientId } from '../../core/ids.ts'
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { WillRecord } from '../../core/ports/storage/session-journal.ts'
import { exceedsShare } from '../../core/ports/tenants.ts'
import { TenantCounter } from '../../core/directory/tenant-counter.ts'
import { tenantOfClientId } from '../../core/directory/tenant-names.ts'
import type { ClaimStats } from '../claims/claim-stats.ts'
import type { CoordinationContext } from '../coordination-context.ts'
import { encodeWill, isLeftToJournal, WILL_BYTES_MAX } from '../records/will-record.ts'

/** Enough for about 400,000 typical wills of 100–200 B. */
const BYTES_MAX_DEFAULT = 64 * 1024 * 1024

export class WillBudget {
  readonly #bytesMax: number
  readonly #logger: Logger
  readonly #stats: ClaimStats
  readonly #tooLarge: ThrottledLog
  readonly #overShare: ThrottledLog
  readonly #tenantBytes = new TenantCounter()
  #isOver = false

  /** `bytesMax` defaults to 64 MiB. */
  constructor(
    bytesMax: number | undefined,
    { logger, clock }: Pick<CoordinationContext, 'logger' | 'clock'>,
    stats: ClaimStats,
  ) {
    this.#bytesMax = bytesMax ?? BYTES_MAX_DEFAULT
    this.#logger = logger
    this.#stats = stats
    this.#tooLarge = new ThrottledLog(clock, (clientId, count) =>
      logger.info(
        'a will is too large for the coordination store: if this node fails, the will waits for the failover or restart',
        { event: 'will.too-large', clientId, count, willBytesMax: WILL_BYTES_MAX },
      ),
    )
    this.#overShare = new ThrottledLog(clock, (clientId, count) =>
      logger.warn(
        'a tenant has reached its share of the will budget: if this node fails, its further wills wait for the failover or restart; raise sessions.storedWillBytesMax',
        { event: 'will.budget-exceeded', clientId, count, storedWillBytesMax: this.#bytesMax },
      ),
    )
  }

  /**
   * Encodes a will and charges its length to the budget until `refund`. Returns undefined for no will, or for one
   * without an id, which could not be deduplicated if two nodes published it. For `dueAtMs` see `encodeWill`.
   * `replacedBytes`, the size of the session's previous will, are refunded. A will that is no larger always fits.
   */
  take(
    clientId: ClientId,
    will: WillRecord | undefined,
    dueAtMs?: number,
    replacedBytes = 0,
  ): Uint8Array | undefined {
    this.refund(clientId, replacedBytes)
    const id = will?.publication.id
    if (will === undefined || id === undefined) return undefined
    const whole = encodeWill(will, id, dueAtMs)
    if (isLeftToJournal(whole)) this.#tooLarge.note(clientId)
    const totalBytes = this.#stats.storedWillBytes + whole.length
    const hasGrown = whole.length > replacedBytes
    const hasRoom = !hasGrown || totalBytes <= this.#bytesMax
    const tenant = tenantOfClientId(clientId)
    const isOverShare =
      tenant !== undefined &&
      hasGrown &&
      exceedsShare(this.#tenantBytes.of(tenant) + whole.length, totalBytes, this.#bytesMax)
    if (hasRoom && isOverShare) this.#overShare.note(clientId)
    const value = hasRoom && !isOverShare ? whole : encodeWill(will, id, dueAtMs, 0)
    if (isLeftToJournal(value)) this.#stats.willsLeftOut++
    this.#stats.storedWillBytes += value.length
    this.#tenantBytes.add(tenant, value.length)
    if (hasGrown) this.#note(!hasRoom, clientId)
    return value
  }

  /** Refunds the bytes of a will that was removed or never stored. */
  refund(clientId: ClientId, bytes: number): void {
    if (bytes === 0) return
    this.#stats.storedWillBytes -= bytes
    this.#tenantBytes.add(tenantOfClientId(clientId), -bytes)
  }

  /** Logs a warning if this will exceeds the budget and the previous one did not. */
  #note(isOver: boolean, clientId: string): void {
    if (isOver && !this.#isOver) {
      this.#logger.warn(
        'will budget in the coordination store exceeded: if this node fails, further wills wait for the failover or restart; raise sessions.storedWillBytesMax',
        { event: 'will.budget-exceeded', clientId, storedWillBytesMax: this.#bytesMax },
      )
    }
    this.#isOver = isOver
  }
}
