/**
 * The parts received so far of a session that is migrating to this node. They are also journaled, except for pending forwards and sent
 * flags. The session cannot receive messages or a client until it is activated.
 *
 * Invariant: all parts are valid for a session, and the messages are sorted by position.
 */
import type { CountingAcceptance } from '../../../core/counting-acceptance.ts'
import { limits } from '../../../core/limits.ts'
import type { PendingForward } from '../../../core/ports/routing.ts'
import type {
  KnownRecord,
  ReceivedRecord,
  SessionPart,
  SessionRecord,
  StagedOrigin,
  StoredQueueEntry,
  StoredSession,
  SubscriptionRecord,
  WillRecord,
} from '../../../core/ports/storage/session-journal.ts'
import { parseFilter } from '../session/shared-filter.ts'
import { heldFrom } from './tail-marks.ts'

export class StagedSession {
  readonly record: SessionRecord
  readonly origin: StagedOrigin
  readonly subscriptions: SubscriptionRecord[] = []
  readonly queue: StoredQueueEntry[] = []
  /** Positions of the messages that were already sent to the client. */
  readonly sent = new Set<number>()
  readonly received: ReceivedRecord[] = []
  readonly known: KnownRecord[] = []
  readonly pendingForwards: PendingForward[] = []
  /** Settles when `pendingForwards` are accepted or in an outbox. */
  settlement: CountingAcceptance | undefined
  will: WillRecord | undefined
  #pendingForwardBytes = 0

  constructor(record: SessionRecord, origin: StagedOrigin) {
    this.record = record
    this.origin = origin
  }

  /**
   * Restores a staged session after a restart. The sent flags are not stored, so the messages of the first in-flight window count
   * as sent, except those held for a tail.
   */
  static restore(stored: StoredSession, origin: StagedOrigin, inflightMax: number): StagedSession {
    const staged = new StagedSession(stored.session, origin)
    for (const subscription of stored.subscriptions) staged.subscriptions.push(subscription)
    for (const entry of stored.queue) staged.queue.push(entry)
    const held = heldFrom(stored.session.tails ?? [])
    const window = Math.max(inflightMax, stored.session.inflightWindow ?? 0)
    for (const { position } of stored.queue.slice(0, window)) if (position < held) staged.sent.add(position)
    for (const record of stored.received) staged.received.push(record)
    for (const record of stored.known) staged.known.push(record)
    staged.will = stored.will
    return staged
  }

  /** Returns the journaled parts. */
  parts(): SessionPart[] {
    const { subscriptions, queue, sent, received, known, will } = this
    return [
      ...subscriptions.map(subscription => ({ type: 'subscription', subscription }) as const),
      ...queue.map(entry => ({ type: 'entry', entry, wasSent: sent.has(entry.position) }) as const),
      ...received.map(({ packetId, id }) => ({ type: 'received', packetId, id }) as const),
      ...known.map(({ id }) => ({ type: 'known', id }) as const),
      ...(will === undefined ? [] : [{ type: 'will', will } as const]),
    ]
  }

  /** True if the part is valid, within limits and in order. */
  accepts(part: SessionPart): boolean {
    if (part.type === 'subscription') return parseFilter(part.subscription.filter) !== undefined
    if (part.type === 'received') return part.packetId > 0
    if (part.type === 'pending-forward')
      return (
        this.pendingForwards.length < limits.pendingForwardsMax &&
        this.#pendingForwardBytes + part.forward.frame.length <= limits.pendingForwardBytesMax
      )
    return part.type !== 'entry' || part.entry.position > (this.queue.at(-1)?.position ?? -1)
  }

  /** Adds a part, which the caller must have checked with `accepts`. */
  add(part: SessionPart): void {
    switch (part.type) {
      case 'subscription':
        this.subscriptions.push(part.subscription)
        break
      case 'received':
        this.received.push({ packetId: part.packetId, id: part.id, isFromElsewhere: true })
        break
      case 'will':
        this.will = part.will
        break
      case 'known':
        this.known.push(part)
        break
      case 'pending-forward':
        this.pendingForwards.push(part.forward)
        this.#pendingForwardBytes += part.forward.frame.length
        break
      case 'entry':
        this.queue.push(part.entry)
        if (part.wasSent) this.sent.add(part.entry.position)
    }
  }
}
