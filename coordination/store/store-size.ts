import { errorMessage } from '../../core/errors.ts'
import type { BasePorts } from '../../core/ports/base-ports.ts'
import type { Timer } from '../../core/ports/clock.ts'
import type { CoordinationStore, CoordinationStoreStatus } from '../../core/ports/coordination-store.ts'

const INTERVAL_MS = 30_000
/** The store counts as full once the bytes in use reach this fraction of its quota. */
export const IN_USE_MAX = 0.8
/** The store counts as full once its database file, which reuses free pages before it grows, reaches this fraction of the quota. */
const FILE_MAX = 0.95

export type StoreSizeReader = Pick<StoreSize, 'status' | 'isNearQuota' | 'refresh'>

/**
 * Polls the coordination store's size about every 30 s, with jitter, and reports when it is too full for new persistent
 * sessions.
 *
 * Full means an alarm, 80 % of the quota in use, or a file at 95 % of the quota. This class frees no space. While the
 * store does not respond, the last known status applies.
 */
export class StoreSize {
  /** The last status received; undefined before the first response. */
  status: CoordinationStoreStatus | undefined
  readonly #store: Pick<CoordinationStore, 'status'>
  readonly #ports: BasePorts
  #fullness: string | undefined
  #timer: Timer | undefined
  #closed = false

  constructor(store: Pick<CoordinationStore, 'status'>, ports: BasePorts) {
    this.#store = store
    this.#ports = ports
  }

  /** Polls immediately, then periodically until `close`. */
  start(): void {
    void this.#look()
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
  }

  /** True if new persistent sessions must be refused. */
  isNearQuota(): boolean {
    return this.#fullness !== undefined
  }

  /** Reads the size now. Never rejects. */
  async refresh(): Promise<void> {
    try {
      this.#learn(await this.#store.status())
    } catch (error) {
      this.#ports.logger.debug('could not read the size of the coordination store', {
        event: 'coordination.size-unavailable',
        reason: errorMessage(error),
      })
    }
  }

  async #look(): Promise<void> {
    await this.refresh()
    if (this.#closed) return
    const delayMs = INTERVAL_MS * (0.75 + this.#ports.random.fraction() / 2)
    this.#timer = this.#ports.clock.schedule(delayMs, () => void this.#look())
  }

  #learn(status: CoordinationStoreStatus): void {
    const before = this.#fullness
    this.status = status
    this.#fullness = fullnessOf(status)
    if (before === undefined && this.#fullness !== undefined) {
      this.#ports.logger.warn(
        'the coordination store is nearly full, new persistent sessions are refused; ' +
          'defragment it, or raise its quota (and coordination.etcd.quotaBytes), or let sessions expire sooner',
        {
          event: 'coordination.nearly-full',
          why: this.#fullness,
          sizeBytes: status.sizeBytes,
          inUseBytes: status.sizeInUseBytes,
          quotaBytes: status.quotaBytes ?? 0,
        },
      )
    } else if (before !== undefined && this.#fullness === undefined) {
      this.#ports.logger.info('the coordination store has free space again', {
        event: 'coordination.space-recovered',
      })
    }
  }
}

function fullnessOf({
  alarm,
  quotaBytes,
  sizeBytes,
  sizeInUseBytes,
}: CoordinationStoreStatus): string | undefined {
  if (alarm !== undefined) return `alarm ${alarm}`
  if (quotaBytes === undefined) return undefined
  if (sizeInUseBytes >= quotaBytes * IN_USE_MAX) return '80 % of the quota is in use'
  return sizeBytes >= quotaBytes * FILE_MAX ? 'the database file has reached 95 % of the quota' : undefined
}
