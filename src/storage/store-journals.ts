import type { Logger } from '../../core/ports/logger.ts'
import type { Store } from '../../core/ports/storage/store.ts'
import { deleteReplicated } from './replication/replicated-keys.ts'
import { JournalWriter, type RowRecovery } from './journal-writer.ts'
import { RetainedCheckpoint, type CheckpointDisk } from './retained-checkpoint.ts'
import { storeCleanWillJournal } from './store-clean-will-journal.ts'
import { storeEpochMemory } from './store-epoch-memory.ts'
import { storeLossJournal } from './store-loss-journal.ts'
import { StoreOutboxJournal } from './store-outbox-journal.ts'
import { StoreRetainedJournal } from './store-retained-journal.ts'
import { StoreSeenJournal } from './store-seen-journal.ts'
import { StoreSessionJournal } from './store-session-journal.ts'
import { storeTimelineMemory } from './store-timeline-memory.ts'
import { StoreWebhookJournal } from './store-webhook-journal.ts'

interface JournalOptions {
  /** The store that `store` wraps. Without it, the retained index has no checkpoint. */
  readonly disk?: CheckpointDisk
  /** See `StoreSessionJournal`. Needed wherever clients choose the ids. */
  readonly secret?: number
  /** Without it, a missing row is an error. */
  readonly integrity?: RowRecovery
  /** Overrides the number of retained messages from which a checkpoint is kept, for simulations. */
  readonly checkpointEntriesMin?: number
}

/** Returns all journals that share a broker's local store. */
export function storeJournals(
  store: Store,
  logger: Logger,
  { disk, secret, integrity, checkpointEntriesMin }: JournalOptions = {},
) {
  const writer = new JournalWriter(store, integrity)
  return {
    store,
    journal: new StoreSessionJournal(writer, secret),
    retainedJournal: new StoreRetainedJournal(
      writer,
      disk && new RetainedCheckpoint(store, disk, logger, checkpointEntriesMin),
    ),
    outboxJournal: new StoreOutboxJournal(writer),
    seenJournal: new StoreSeenJournal(writer),
    webhookJournal: new StoreWebhookJournal(writer),
    lossJournal: storeLossJournal(writer),
    cleanWillJournal: storeCleanWillJournal(writer),
    timelineMemory: storeTimelineMemory(writer),
    epochMemory: storeEpochMemory(store, logger),
    clearJournals: () => deleteReplicated(store),
  }
}
