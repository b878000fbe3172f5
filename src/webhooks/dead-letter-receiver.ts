/**
 * A webhook's rejected events wait for their dead-letter queue in a second backlog, so that its other events go on while that queue is
 * unavailable. The backlog is stored and moved like that of a webhook, and has this receiver on every member.
 */
import type { WebhookMember } from '../../core/ports/webhooks.ts'
import { isLossReport, type Batch } from './stored-events.ts'
import type { Outcome, Receiver } from './webhook-receiver.ts'

/** No webhook's name contains a colon. */
const SUFFIX = ':rejected'

export function rejectedBacklogOf(webhook: string): string {
  return webhook + SUFFIX
}

/** Returns undefined for the backlog of a webhook itself. */
export function webhookOfRejected(backlog: string): string | undefined {
  return backlog.endsWith(SUFFIX) ? backlog.slice(0, -SUFFIX.length) : undefined
}

/** Returns a batch for the second backlog. Its id, which stays with it on disk and on other members, also holds the receiver's status. */
export function rejectedBatchOf({ id, events }: Batch, status: number): Batch {
  return { id: `${id}:${status}`, events }
}

export class DeadLetterReceiver implements Receiver {
  readonly delayMs = 0
  failures = 0
  isFailing = false
  readonly #webhook: string

  constructor(webhook: string) {
    this.#webhook = webhook
  }

  async post({ id, events }: Batch, member: WebhookMember): Promise<Outcome> {
    const letters = events.filter(event => !isLossReport(event))
    const [, status] = id.split(':')
    const error = status && `answered with HTTP ${status}`
    this.isFailing = !(await member.deadLetter(this.#webhook, id, letters, error).catch(() => false))
    if (!this.isFailing) return 'accepted'
    this.failures++
    return 'failed'
  }

  close(): void {
    // A dead letter that is on its way cannot be aborted.
  }
}
