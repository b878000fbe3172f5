/** Warns the operator of backlogs that are approaching their share of the disk: in the log, in the health list and in metrics. */
import type { Backlog, BacklogForecast, DiskShare } from '../../../core/disk-share.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import { gauge } from '../../../core/metric-builders.ts'
import { counted } from '../../../core/plural.ts'
import type { ClockAndLogger } from '../../../core/ports/base-ports.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { duration } from '../../../core/time-text.ts'
import type { Finding } from '../../health/health-report.ts'
import { mibText } from '../mib-text.ts'

/** A backlog's share shrinks as it grows, so at this ratio a single one has about a third of its final size. */
const WARNED_FILL_RATIO = 1 / 4
/** A smaller backlog is reported if it will be full this soon, unless it is only a burst. */
const WARNED_LEFT_MS = 3_600_000
const BURST_MS = 60_000

type Level = 'backlog-growing' | 'backlog-full'

export class BacklogWarnings {
  readonly #diskShare: DiskShare
  readonly #logs: Record<Level, ThrottledLog>
  readonly #logged = new WeakMap<Backlog, Level | undefined>()

  constructor({ clock, logger }: ClockAndLogger, diskShare: DiskShare) {
    this.#diskShare = diskShare
    this.#logs = {
      'backlog-growing': new ThrottledLog(clock, (detail, count) =>
        logger.warn(detail, { event: 'backlog.growing', count }),
      ),
      'backlog-full': new ThrottledLog(clock, (detail, count) =>
        logger.error(detail, { event: 'backlog.full', count }),
      ),
    }
  }

  /** Logs the backlogs that have reached a level since the last call. */
  check(): void {
    for (const forecast of this.#diskShare.forecasts()) {
      const level = levelOf(forecast)
      if (level === this.#logged.get(forecast.backlog)) continue
      this.#logged.set(forecast.backlog, level)
      if (level !== undefined) this.#logs[level].note(describe(forecast))
    }
  }

  /** Returns a finding per level, which describes the most urgent backlog. */
  findings(): Finding[] {
    const byUrgency = this.#diskShare
      .forecasts()
      .sort((a, b) => a.leftMs - b.leftMs || b.fillRatio - a.fillRatio)
    return [...Map.groupBy(byUrgency, levelOf)].flatMap(([kind, [first, ...others]]) => {
      if (kind === undefined || first === undefined) return []
      const more = others.length === 0 ? '' : ` (and ${counted(others.length, 'other backlog')})`
      return { kind, detail: describe(first) + more }
    })
  }

  get metrics(): readonly Metric[] {
    const share = this.#diskShare
    const count = (level: Level): number => share.forecasts().filter(one => levelOf(one) === level).length
    return [
      gauge(
        'backlog_share_bytes',
        'Size up to which a session without queues.sessionBytesMax may grow now. It falls as the disk fills.',
        () => share.bytesMax(share.floors.sessionBytes),
      ),
      gauge(
        'backlog_largest_bytes',
        'Size of the largest session, queue partition or outbox; 0 if all are below 4 MiB.',
        () => share.largestBytes,
      ),
      gauge(
        'backlogs_growing',
        'Sessions, queue partitions and outboxes that have used a quarter of their share of the disk, or will be full within an hour.',
        () => count('backlog-growing'),
      ),
      gauge(
        'backlogs_full',
        'Sessions, queue partitions and outboxes at their share of the disk. Such a session misses messages; the others refuse publishers.',
        () => count('backlog-full'),
      ),
    ]
  }
}

function levelOf({ fillRatio, leftMs, watchedMs }: BacklogForecast): Level | undefined {
  if (fillRatio >= 1) return 'backlog-full'
  const isUrgent = leftMs < WARNED_LEFT_MS && watchedMs >= BURST_MS
  return isUrgent || fillRatio >= WARNED_FILL_RATIO ? 'backlog-growing' : undefined
}

function describe({ backlog, fillRatio, leftMs }: BacklogForecast): string {
  const size = `${backlog.backlogName} holds ${mibText(backlog.backlogBytes)}`
  const effect =
    backlog.releasePublishers === undefined ? 'misses new messages' : 'pauses and refuses its publishers'
  if (fillRatio >= 1) return `${size}, its whole share of the disk, and ${effect}`
  const used = `${size}, ${Math.round(100 * fillRatio)} % of its share of the disk`
  if (leftMs === Infinity) return used
  return `${used}; it will be full in about ${duration(leftMs)}, and then ${effect}`
}
