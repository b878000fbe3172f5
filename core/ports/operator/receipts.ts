import type { ClientId } from '../../ids.ts'
import type { DiscardReason } from '../../losses/discard-reasons.ts'
import type { ReceiverKind } from '../../losses/discards.ts'
import type { Publication } from '../../publication.ts'

export const receiptEvents = ['message.acknowledged', 'message.dropped'] as const

export type ReceiptEvent = (typeof receiptEvents)[number]

export interface Receipt {
  /** A client id, the name of a queue or connector, a `$share/` filter, or the node to or from which the message was on its way. */
  readonly subscriber: string
  readonly subscriberType: 'client' | 'queue' | Exclude<ReceiverKind, 'session'>
  readonly topic: string
  /** The client id of the publisher; null if it is unknown, or no network client. */
  readonly publisher: string | null
  /** When the message entered the subscriber's queue, in Unix milliseconds; null if it never did, or before receipts were requested. */
  readonly queuedAtMs: number | null
  /** In base64. */
  readonly correlationData?: string
}

export interface DropReceipt extends Omit<Receipt, 'topic'> {
  /** Null for messages that were deleted from disk without being read. */
  readonly topic: string | null
  /** 1 unless `topic` is null. */
  readonly count: number
  /** `refused`: the subscriber has answered with `reasonCode`. */
  readonly reason: DiscardReason | 'refused'
  readonly reasonCode?: number
  /** True if the message was sent, so that the subscriber may have it all the same. */
  readonly wasSent: boolean
}

/** What sessions tell the maker of receipts. Discards reach it through `Discards`. */
export interface ReceiptSource {
  /** False while nobody wants receipts. */
  readonly isActive: boolean
  /** Returns the message as a client's queue must keep it, which is the given one unless its topic has receipts. */
  toQueued(publication: Publication): Publication
  /** Called at PUBACK or PUBREC, and with 0 when a queue's consumer or destination has finished the message. */
  acknowledged(clientId: ClientId, publication: Publication, reasonCode: number): void
}

/** Receives the receipts of one broker. Its methods never throw or block. */
export interface ReceiptListener {
  /** True while any receipt is wanted. A broker notices a change at `ReceiptReporter.update`. */
  readonly wantsReceipts: boolean
  /** True if the event is wanted for this topic. Every filter selects an unknown topic. */
  wants(event: ReceiptEvent, topic: string | null): boolean
  receipt(event: ReceiptEvent, receipt: Receipt | DropReceipt): void
}
