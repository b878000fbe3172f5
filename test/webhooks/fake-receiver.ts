import type { Metric } from '../../core/ports/operator/node-status.ts'
import type { Caller } from '../../src/webhooks/webhook-receiver.ts'

export interface ReceivedEvent {
  readonly event: string
  readonly nodeId: string
  readonly topic?: string
  readonly payload?: string
  readonly clientId?: string
  readonly count?: number
  readonly estimated?: boolean
}

interface ReceivedRequest {
  readonly id: string | undefined
  readonly events: readonly ReceivedEvent[]
}

/** A webhook receiver without a network. Like a real one, it deduplicates requests by `webhook-id`. */
export class FakeReceiver implements Caller {
  /** The HTTP status, or a function that returns it; undefined if the receiver is unreachable. */
  status: number | undefined | ((events: readonly ReceivedEvent[]) => number | Promise<number>) = 200
  headers: Record<string, string> = {}
  readonly requests: ReceivedRequest[] = []
  readonly accepted: ReceivedEvent[] = []
  readonly #acceptedIds = new Set<string | undefined>()

  async post(body: Buffer, headers: Readonly<Record<string, string>>): ReturnType<Caller['post']> {
    const { events } = JSON.parse(body.toString()) as { events: ReceivedEvent[] }
    const request = { id: headers['webhook-id'], events }
    this.requests.push(request)
    const status = typeof this.status === 'function' ? await this.status(events) : this.status
    if (status === undefined) throw new Error('cannot be reached')
    if (status === 200) this.accept(request)
    return { status, headers: this.headers, text: '' }
  }

  /** Processes a request, whatever its sender learns. */
  accept({ id, events }: ReceivedRequest): void {
    if (!this.#acceptedIds.has(id)) this.accepted.push(...events)
    this.#acceptedIds.add(id)
  }

  /** The topic of each accepted message, the count of each loss report, and the name of any other event. */
  get summary(): string[] {
    return this.accepted.map(
      ({ event, topic, count }) => topic ?? (count === undefined ? event : `${count} dropped`),
    )
  }

  trust(): void {}

  close(): void {}
}

export function webhookMetric(
  source: { metrics(): readonly Metric[] } | undefined,
  name: string,
): number | undefined {
  return source
    ?.metrics()
    .find(metric => metric.name === `webhook_${name}`)
    ?.read() as number | undefined
}

export function numberedTopics(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `orders/${index}`)
}
