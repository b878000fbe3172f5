import { TopicTreeRetainedIndex } from '../../../routing/retained/retained-index.ts'
import { unlimitedCapacity } from '../../../sim/ports/unlimited-capacity.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { LogFields } from '../../../core/ports/logger.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import type { Publication } from '../../../core/publication.ts'
import { Timeline } from '../../../core/timeline.ts'
import { RetainedMessages } from '../../../src/mqtt/retained/retained-messages.ts'
import { JournalWriter } from '../../../src/storage/journal-writer.ts'
import { LingeringStore } from '../../../src/storage/lingering-store.ts'
import { PacedStore, type WriteBudget } from '../../../src/storage/paced-store.ts'
import { RetainedCheckpoint, type CheckpointDisk } from '../../../src/storage/retained-checkpoint.ts'
import { StoreRetainedJournal } from '../../../src/storage/store-retained-journal.ts'
import { payloadsHere } from '../../support/payloads-here.ts'
import { silentLogger } from '../../support/silent-logger.ts'
import { defaultOptions } from './mqtt-harness.ts'

export function retainedMessage(
  topic: string,
  payload: string,
  more: Partial<Publication> = {},
): Publication {
  return {
    topic,
    payload: Buffer.from(payload),
    qos: 1,
    retain: true,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: '',
    ...more,
  }
}

class ObservedJournal extends StoreRetainedJournal {
  hasReadAllRows = false

  override load(): AsyncIterable<RetainedEntry> {
    this.hasReadAllRows = true
    return super.load()
  }
}

/** One node's retained messages on a disk, with a checkpoint from `entriesMin` entries on. */
export class RetainedStore {
  readonly store: Store
  readonly journal: ObservedJournal
  readonly messages: RetainedMessages
  readonly warnings: unknown[] = []

  constructor(clock: Clock, disk: Store & CheckpointDisk, entriesMin?: number, budget?: WriteBudget) {
    const logger = {
      ...silentLogger,
      warn: (_: string, fields?: LogFields) => void this.warnings.push(fields?.['event']),
    }
    this.store = new PacedStore(new LingeringStore(disk, clock), budget)
    const writer = new JournalWriter(this.store)
    this.journal = new ObservedJournal(writer, new RetainedCheckpoint(this.store, disk, logger, entriesMin))
    this.messages = new RetainedMessages(new TopicTreeRetainedIndex(), this.journal, payloadsHere, {
      clock,
      logger,
      timeline: new Timeline(clock),
      room: unlimitedCapacity,
      journal: writer,
      stats: {} as never,
      options: { ...defaultOptions, retainedMessagesMax: Infinity, retainedBytesMax: Infinity },
    })
  }

  async restore(): Promise<this> {
    await this.messages.restore(() => undefined)
    return this
  }

  payloadOf(topic: string): Promise<string | undefined> {
    return new Promise(resolve =>
      this.messages.complete(topic, whole => resolve(whole && String(whole.payload))),
    )
  }
}
