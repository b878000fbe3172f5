import type { ClientId } from '../../ids.ts'
import type { QoS } from '../../qos.ts'

export interface TopicSample {
  readonly topic: string
  /** Messages sampled on this topic; 0 for a retained message that was read from the store. */
  readonly count: number
  /** When the message was published, in wall clock ms; undefined for a `$SYS` statistic. */
  readonly atMs: number | undefined
  /** Empty if unknown, or if the message did not come from a client. */
  readonly publisher: ClientId
  readonly qos: QoS
  readonly retain: boolean
  /** Size of the whole payload. */
  readonly bytes: number
  /** The start of the payload. Empty for a retained message whose payload is not in memory. */
  readonly head: Uint8Array
}

export interface TopicSamples {
  readonly topics: readonly TopicSample[]
  /** True if more topics may match than the result holds. */
  readonly hasMore: boolean
  /** True if messages were skipped because their rate was too high. */
  readonly hasSkipped: boolean
}

/** Supplies the data for the admin API's live topic tree. `filter` must be valid and have no `$share/` prefix. */
export interface TopicSampling {
  /**
   * Returns up to `limit` matching topics that were published on this node. The first call for a filter starts sampling,
   * which ends by itself shortly after the last call.
   */
  live(filter: string, limit: number): TopicSamples
  /** Returns up to `limit` matching retained messages. */
  retained(filter: string, limit: number): TopicSamples
}
