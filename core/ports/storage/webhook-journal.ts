/** Events that a receiver has not accepted and that will not be sent again. */
export interface EventLoss {
  readonly count: number
  /** True if the exact count is unknown. The count may then be 0. */
  readonly isEstimate: boolean
}

/** Consecutive events of one webhook. Events are numbered from 1, in the order in which they are sent. */
export interface WebhookRow {
  /** The number of the last event. */
  readonly end: number
  readonly bytes: Uint8Array
}

/** The bookkeeping of one webhook's backlog. */
export interface WebhookState {
  /** The number of the last event that has left the backlog. */
  head: number
  /** The number of the last event that `bytes` includes. Rows that were written after the state follow it. */
  tail: number
  bytes: number
  /** The request that the receiver may have seen: its `webhook-id`, and its number of events after `head`, which is 0 for a loss report. */
  sending?: { readonly id: string; readonly count: number } | undefined
  /** Events dropped after `tail` because the backlog was full. */
  overflow: number
  /** Events lost before `head` that the receiver has not been told about. */
  unreported?: EventLoss | undefined
  /** The position on the node's timeline since which the node has held these events without having the webhook. */
  unconfiguredSinceMs?: number | undefined
}

/**
 * The replicated backlogs of the webhooks, by name. Writes return their journal sequence. Reads see committed rows, and may throw
 * STORE_CORRUPT.
 */
export interface WebhookJournal {
  /** Returns the webhooks that have a state or a row. */
  names(): Promise<readonly string[]>
  readState(webhook: string): Promise<WebhookState | undefined>
  /** Yields the rows that have events after number `after`, in order. */
  readRows(webhook: string, after: number): AsyncIterable<WebhookRow>
  /** Restores a missing row from a replica. Resolves with false if it is lost. */
  recoverRow(webhook: string, end: number): Promise<boolean>
  putRow(webhook: string, row: WebhookRow): number
  /** Stores or deletes the state, and deletes the rows with these ends, in one batch. */
  update(webhook: string, state: WebhookState | undefined, deletedEnds: readonly number[]): number
  /** Resolves once all changes so far are committed. */
  whenCommitted(): Promise<void>
}
