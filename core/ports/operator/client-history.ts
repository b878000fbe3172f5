import type { ClientId } from '../../ids.ts'
import type { ClientEvent, SubscriptionChanged } from './client-events.ts'

export interface ClientHistoryEvent {
  /** Time of the event, in wall clock ms. */
  readonly atMs: number
  readonly event: Exclude<ClientEvent, SubscriptionChanged>
  /** Set if the entry stands for several similar events, of which `event` is the latest. */
  readonly count?: number
}

export interface ClientHistorySource {
  /** Returns the client's recent events, oldest first; empty if there are none. */
  historyOf(clientId: ClientId): readonly ClientHistoryEvent[]
  /** Returns the recently refused connections of all clients, oldest first. */
  refusals(): readonly ClientHistoryEvent[]
}
