import type { DamageReport } from '../../damage-report.ts'
import type { ClientId } from '../../ids.ts'
import type { LoadShedding } from '../load-shedding.ts'
import type { Store } from './store.ts'

/** A running broker's state in memory, which is the last resort for a damaged record. */
export interface RecordsInMemory {
  clientIds(): Iterable<ClientId>
  /** Writes the session's record and subscriptions again. Returns false if the broker has no such stored session. */
  rewriteSession(clientId: ClientId): boolean
  hasRetained(topic: string): boolean
  /** May yield undefined for a step that finds no message. */
  retainedMessages(): Iterable<{ readonly topic: string } | undefined>
  /** Writes the retained message again, and returns true, if it is in memory. Otherwise forgets the message unless it is still stored. */
  rewriteRetained(topic: string): boolean
}

/** Finds and repairs damage in a broker's local store (PROTOCOL 18). */
export interface StoreIntegrity {
  readonly report: DamageReport
  /** The progress of the local disk alone, which does not depend on replicas. */
  readonly store: Pick<Store, 'appended' | 'committed'>
  /** Resolves with true if the store has recorded damage, which `discardDamage` must remove before the journals load. */
  hasDamage(): Promise<boolean>
  /** Deletes all damaged records through `store`. `isFailedOver`: the replicated ones have survived elsewhere, and are not lost. */
  discardDamage(store: Store, isFailedOver: boolean): Promise<void>
  /** If a damaged record made the journals fail to load, records it for the next start. */
  noteLoadFailure(error: unknown): Promise<void>
  /** Starts verification and repair, which end when the store closes. Call once the journals have loaded, before links come up. */
  start(memory: RecordsInMemory, shedding: Pick<LoadShedding, 'backgroundTurn'> | undefined): void
}
