import { errorMessage } from '../../core/errors.ts'
import { gauge } from '../../core/metric-builders.ts'
import type { ClockAndLogger } from '../../core/ports/base-ports.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { Finding } from '../health/health-report.ts'
import type { NoteFile } from '../../core/ports/note-file.ts'

const WINDOW_MS = 3_600_000
/** This many crashes within the window are a crash loop. */
const CRASH_LOOP_MIN = 3
/** The file has this line from a start until a clean stop. Each other line is the wall clock time of a crash. */
const RUNNING = 'running'

/**
 * Counts how often a node or worker has recently ended without a clean stop. A crash is dated by the start that finds it. The history is
 * advisory, so a file that cannot be read or written only causes a log line.
 */
export class CrashHistory {
  readonly metric: Metric = gauge(
    'recent_crashes',
    'Starts within the last hour that followed a crash, a kill or a fatal error.',
    () => this.#recent().length,
  )
  /** The number of recent crashes if the previous process crashed too, or else 0. Set by `open`. */
  loopLength = 0
  readonly #file: NoteFile
  readonly #ports: ClockAndLogger
  /** In `Clock.now` time, so that a change of the wall clock cannot prolong the warning. */
  #crashesMs: number[] = []
  #hasFailed = false

  constructor(file: NoteFile, ports: ClockAndLogger) {
    this.#file = file
    this.#ports = ports
  }

  /** Call while this process has the lock on the data directory. */
  async open(): Promise<void> {
    const { clock, logger } = this.#ports
    const lines = (await this.#file.read().catch(this.#logFailure))?.split('\n') ?? []
    const agesMs = lines.map(line => (line === RUNNING ? 0 : clock.wallNow() - Number(line)))
    this.#crashesMs = agesMs.filter(ageMs => ageMs >= 0).map(ageMs => clock.now() - ageMs)
    this.loopLength = lines.includes(RUNNING) ? this.#recent().length : 0
    if (this.loopLength > 0)
      logger.warn('the previous process ended without a clean stop', {
        event: 'node.crash-detected',
        crashesInLastHour: this.loopLength,
      })
    await this.#save([RUNNING])
  }

  /** Makes the next start count this run as a crash, although `close` is called. */
  markFailed(): void {
    this.#hasFailed = true
  }

  /** Records a clean stop or a refused start. Both keep the earlier crashes. */
  async close(): Promise<void> {
    if (!this.#hasFailed) await this.#save([])
  }

  /** `worker` is the id of this process, if its node has several. */
  findings(worker: string | undefined): Finding[] {
    const count = this.#recent().length
    if (count < CRASH_LOOP_MIN) return []
    const subject = worker === undefined ? '' : `worker ${worker} `
    const detail = `${subject}crashed ${count} times in the last hour; read the log before each node.crash-detected, and check for out-of-memory kills`
    return [{ kind: 'crash-loop', detail }]
  }

  #recent(): number[] {
    return this.#crashesMs.filter(atMs => this.#ports.clock.now() - atMs < WINDOW_MS)
  }

  #save(lastLines: readonly string[]): Promise<void> {
    const { clock } = this.#ports
    const times = this.#recent().map(atMs => Math.floor(clock.wallNow() + atMs - clock.now()))
    return this.#file.write([...times, ...lastLines].join('\n') || undefined).catch(this.#logFailure)
  }

  readonly #logFailure = (error: unknown): undefined => {
    this.#ports.logger.warn('the crash history could not be read or saved, so its count may be wrong', {
      event: 'node.crash-history-failed',
      error: errorMessage(error),
    })
  }
}
