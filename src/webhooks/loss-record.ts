import { errorMessage } from '../../core/errors.ts'
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { NoteFile } from '../../core/ports/note-file.ts'
import { isLoss, type Loss, type WebhookTarget } from './webhook-target.ts'

const SAVE_INTERVAL_MS = 2000

/**
 * Persists the number of undelivered events of each webhook, so that the next process can report them as lost. While the node runs, the
 * numbers are saved as estimates; a clean shutdown replaces them with the final ones.
 */
export class LossRecord {
  readonly #targets: readonly WebhookTarget[]
  readonly #file: NoteFile
  readonly #logger: Logger
  #saved: string | undefined
  #saving: Promise<void> | undefined
  #timer: Timer | undefined
  #isOpen = false
  #hasFailed = false

  constructor(targets: readonly WebhookTarget[], file: NoteFile, logger: Logger) {
    this.#targets = targets
    this.#file = file
    this.#logger = logger
  }

  /** Hands the previous process's losses to the targets, and starts saving. Rejects if the file cannot be read. */
  async open(clock: Clock): Promise<void> {
    this.#saved = await this.#file.read()
    this.#isOpen = true
    for (const [webhook, loss] of parse(this.#saved)) {
      if (loss.isEstimate)
        this.#logger.warn('the node did not shut down cleanly; its undelivered webhook events are lost', {
          event: 'webhook.lost-in-crash',
          webhook,
          dropped: loss.count,
          estimated: true,
        })
      this.#targets.find(({ name }) => name === webhook)?.reportLoss(loss)
    }
    await this.#save(true)
    if (this.#targets.length === 0) return
    this.#timer = clock.repeat(SAVE_INTERVAL_MS, () => {
      this.#saving ??= this.#save(true).then(() => (this.#saving = undefined))
    })
  }

  /** Saves the final numbers, which are exact unless they include an earlier crash's estimate. Call it after the targets have closed. */
  async close(): Promise<void> {
    this.#timer?.cancel()
    await this.#saving
    if (this.#isOpen) await this.#save(false)
  }

  /** Writes the record to its file. Never rejects: a full disk must not stop delivery. */
  async #save(isRunning: boolean): Promise<void> {
    const losses = this.#targets
      .map(({ name, undelivered: { count, isEstimate } }) => {
        return [name, { count, isEstimate: isEstimate || isRunning }] as const
      })
      .filter(([, loss]) => isLoss(loss))
    const text = losses.length === 0 ? undefined : JSON.stringify(Object.fromEntries(losses))
    if (text === this.#saved) return
    try {
      await this.#file.write(text)
      this.#saved = text
      this.#hasFailed = false
    } catch (error) {
      if (!this.#hasFailed)
        this.#logger.warn('cannot save the number of undelivered webhook events', {
          event: 'webhook.loss-save-failed',
          error: errorMessage(error),
        })
      this.#hasFailed = true
    }
  }
}

/** Returns the losses by webhook name. Damaged content is ignored. */
function parse(text = '{}'): (readonly [string, Loss])[] {
  try {
    return Object.entries(JSON.parse(text) as Record<string, Loss>).filter(
      ([, { count, isEstimate }]) => Number.isSafeInteger(count) && typeof isEstimate === 'boolean',
    )
  } catch {
    return []
  }
}
