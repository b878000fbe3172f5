import type { DiskShare } from '../disk-share.ts'
import type { NodeId } from '../ids.ts'
import type { Timeline } from '../timeline.ts'
import type { Metric } from './operator/node-status.ts'

/** The member whose journal holds the backlogs. */
export interface WebhookMember {
  readonly timeline: Pick<Timeline, 'now'>
  readonly diskShare: DiskShare
  /** True while the member migrates its sessions, in a drain or a failover. */
  isMigrating(): boolean
  /** The ready members on other machines that can take events. */
  peers(): readonly NodeId[]
  /**
   * Stores rejected events in the webhook's default dead-letter queue. Resolves to false if that must be tried again later; the queue
   * detects the events that it already has by `batchId` and their index.
   */
  deadLetter(
    webhook: string,
    batchId: string,
    events: readonly Uint8Array[],
    error?: string,
  ): Promise<boolean>
}

/** The events that wait for webhook receivers in a broker's journal (PROTOCOL 19.5). */
export interface WebhookBacklogs {
  /** Reads the backlogs. Rejects with STORE_CORRUPT. */
  restore(): Promise<void>
  /** Begins to write and to send; earlier events wait in memory. Call it once the journal can commit. */
  start(member: WebhookMember): void
  /** True if a webhook that `DiskShare.refuses` wants the messages of this topic. */
  refuses(topic: string): boolean
  /** Appends a dead letter's event to its backlog, and commits it. Resolves to false if this member lacks the webhook, or has no space. */
  redrive(webhook: string, event: Uint8Array): Promise<boolean>
  /** The webhooks whose events a drain must wait for. */
  readonly awaited: readonly string[]
  metrics(): readonly Metric[]
  /** Sends for a few more seconds at most, and leaves the remaining events in the journal. Returns undefined if none had to be sent. */
  stop(): Promise<unknown> | undefined
}
