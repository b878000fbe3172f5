/**
 * The form in which events are stored and moved between members.
 *
 * An event is its JSON text. A `message.published` event is followed by a line break and the raw payload instead of the fields `payload`
 * and `encoding`, because JSON could multiply the payload's size by six. A list of events begins with a batch id (length (1), ASCII), which
 * may be empty. Each event follows with its length (4).
 */
import { ByteReader } from '../../core/byte-reader.ts'
import type { Clock } from '../../core/ports/clock.ts'
import type { WebhookEvent } from '../../core/ports/operator/node-events.ts'
import type { EventLoss } from '../../core/ports/storage/webhook-journal.ts'
import { messageView, type EventFields, type PublishedMessage } from './event-views.ts'

export type StoredEvent = Buffer

/** The events of one request. `id` is its `webhook-id`. */
export interface Batch {
  readonly id: string
  readonly events: readonly StoredEvent[]
}

const LINE_BREAK = 0x0a
const LENGTH_BYTES = 4
const LOSS_REPORT_START = '{"event":"events.dropped"'

/** Makes the events of one member. */
export class EventEncoder {
  readonly #nodeId: string
  readonly #clock: Pick<Clock, 'wallNow'>

  constructor(nodeId: string, clock: Pick<Clock, 'wallNow'>) {
    this.#nodeId = nodeId
    this.#clock = clock
  }

  event(event: WebhookEvent, fields: object): StoredEvent {
    return Buffer.from(this.#json(event, fields))
  }

  message({ topic, payload, qos, retain, publisher }: PublishedMessage): StoredEvent {
    const json = this.#json('message.published', { topic, qos, retain, publisher })
    return Buffer.concat([Buffer.from(`${json}\n`), payload])
  }

  lossReport({ count, isEstimate }: EventLoss): StoredEvent {
    return Buffer.from(this.#json('events.dropped', { count, estimated: isEstimate || undefined }))
  }

  #json(event: WebhookEvent | 'events.dropped', fields: object): string {
    return JSON.stringify({ event, atMs: Math.floor(this.#clock.wallNow()), nodeId: this.#nodeId, ...fields })
  }
}

/** Returns the event as its receiver gets it. */
export function jsonOf(stored: StoredEvent): string {
  const lineEnd = stored.indexOf(LINE_BREAK)
  if (lineEnd === -1) return stored.toString()
  const fields = JSON.parse(stored.toString('utf8', 0, lineEnd)) as EventFields & PublishedMessage
  const { event, atMs, nodeId, topic, qos, retain, publisher } = fields
  const payload = stored.subarray(lineEnd + 1)
  return JSON.stringify({ event, atMs, nodeId, ...messageView({ topic, payload, qos, retain, publisher }) })
}

export function isLossReport(stored: StoredEvent): boolean {
  return stored.toString('latin1', 0, LOSS_REPORT_START.length) === LOSS_REPORT_START
}

export function lossOf(report: StoredEvent): EventLoss {
  const { count, estimated } = JSON.parse(report.toString()) as { count: number; estimated?: true }
  return { count, isEstimate: estimated === true }
}

export function encodeEvents({ id, events }: Batch): Buffer {
  const eventBytes = events.reduce((total, event) => total + LENGTH_BYTES + event.length, 0)
  const bytes = Buffer.allocUnsafe(1 + id.length + eventBytes)
  let at = bytes.writeUInt8(id.length)
  at += bytes.write(id, at, 'latin1')
  for (const event of events) {
    at = bytes.writeUInt32BE(event.length, at)
    at += event.copy(bytes, at)
  }
  return bytes
}

/** Returns views of `bytes`. Throws if they are malformed. */
export function decodeEvents(bytes: Uint8Array): Batch {
  const batch = new ByteReader(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)).readAll(reader => ({
    id: reader.text(1),
    events: reader.list(() => reader.raw(reader.uint32()) as Buffer),
  }))
  if (batch === undefined) throw new Error('a list of webhook events is malformed')
  return batch
}
