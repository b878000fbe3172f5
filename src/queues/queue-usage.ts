/**
 * Records in a queue's declaration how clients use it, which decides what it does at its share of the disk (PROTOCOL 1.17). A queue that
 * has only been read as a stream is a log, and is trimmed. Once it has had a consumer, it never drops a message for lack of space.
 * Neither does a queue that is meant for consumers, and that an operator may only inspect as a stream: one that is named in `deadLetters`,
 * or has an option that only consumers use.
 */
import type { QueueDeclaration } from '../../core/ports/queues.ts'
import { isDefaultDeadLetters } from '../../core/queues/dead-letter-queue.ts'
import type { QueueRecords } from './queue-records.ts'

type Usage = NonNullable<QueueDeclaration['usage']>

export class QueueUsage {
  readonly #records: Pick<QueueRecords, 'all' | 'get' | 'update'>
  /** The usage that is still to be stored, by queue name. */
  readonly #pending = new Map<string, { readonly id: string; readonly usage: Usage }>()
  #isWriting = false

  constructor(records: Pick<QueueRecords, 'all' | 'get' | 'update'>) {
    this.#records = records
  }

  /** Call when a client attaches to a queue. */
  note(name: string, usage: Usage): void {
    const declaration = this.#records.get(name)
    if (declaration === undefined || isDefaultDeadLetters(declaration)) return
    if (!isNews(declaration.usage, usage)) return
    if (usage === 'streamed' && this.#workQueues().has(name)) return
    this.#set(declaration, usage)
  }

  /** Call periodically. Repeats failed writes, and stops the trimming of a queue that has become one for consumers. */
  check(): void {
    for (const name of this.#workQueues()) {
      const declaration = this.#records.get(name)
      if (declaration?.usage !== undefined && declaration.usage !== 'consumed')
        this.#set(declaration, 'consumed')
    }
    this.#store()
  }

  #set({ name, id }: QueueDeclaration, usage: Usage): void {
    const pending = this.#pending.get(name)
    if (pending?.id === id && !isNews(pending.usage, usage)) return
    this.#pending.set(name, { id, usage })
    this.#store()
  }

  #workQueues(): Set<string> {
    const names = new Set<string>()
    for (const { name, deadLetters, ackTopics } of this.#records.all()) {
      if (deadLetters !== undefined) names.add(deadLetters)
      if (deadLetters !== undefined || ackTopics === true) names.add(name)
    }
    return names
  }

  /** Writes the pending usage to the coordination store. */
  #store(): void {
    if (this.#isWriting || this.#pending.size === 0) return
    this.#isWriting = true
    void this.#storeAll()
      .catch(() => undefined)
      .finally(() => (this.#isWriting = false))
  }

  async #storeAll(): Promise<void> {
    for (const [name, pending] of this.#pending) {
      const { id, usage } = pending
      await this.#records.update(name, current =>
        current.id === id && isNews(current.usage, usage)
          ? { ...current, usage, revision: (current.revision ?? 0) + 1 }
          : current,
      )
      if (this.#pending.get(name) === pending) this.#pending.delete(name)
    }
  }
}

function isNews(known: Usage | undefined, usage: Usage): boolean {
  return known !== 'consumed' && known !== usage
}
