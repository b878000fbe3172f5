import { rangeOfPrefix, pagesIn } from '../../core/key-ranges.ts'
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import type { WebhookJournal, WebhookRow, WebhookState } from '../../core/ports/storage/webhook-journal.ts'
import type { JournalWriter } from './journal-writer.ts'
import { sealBody, unsealBody } from './record-seal.ts'

/*
 * seen-webhooks/<name>/<end>    a `WebhookRow`; the end has 16 decimal digits, so that keys sort by it
 * seen-webhooks/<name>/state    the `WebhookState`, as JSON
 *
 * A webhook's name has no `/`. Release 0.7.0 replicates every key that begins with `seen`, and otherwise ignores these rows.
 */

export const WEBHOOKS_PREFIX = 'seen-webhooks/'
const END_DIGITS = 16

export class StoreWebhookJournal implements WebhookJournal {
  readonly #writer: JournalWriter
  /** In the order of their sequences. */
  readonly #waiting: { readonly sequence: number; readonly resolve: () => void }[] = []

  constructor(writer: JournalWriter) {
    this.#writer = writer
    writer.onCommitted(upTo => {
      while ((this.#waiting[0]?.sequence ?? Infinity) <= upTo) this.#waiting.shift()?.resolve()
    })
  }

  async names(): Promise<readonly string[]> {
    const names: string[] = []
    const all = rangeOfPrefix(WEBHOOKS_PREFIX)
    let { from } = all
    for (;;) {
      const [row] = await this.#writer.reader.page(from, all.to, 1)
      if (row === undefined) return names
      const [, name = ''] = row[0].split('/')
      names.push(name)
      from = rangeOfPrefix(prefixOf(name)).to
    }
  }

  async readState(webhook: string): Promise<WebhookState | undefined> {
    const key = stateKey(webhook)
    const value = await this.#writer.reader.get(key)
    return value && (JSON.parse(unsealBody(key, value, 'webhook state').toString()) as WebhookState)
  }

  async *readRows(webhook: string, after: number): AsyncIterable<WebhookRow> {
    const range = { from: rowKey(webhook, after + 1), to: stateKey(webhook) }
    for await (const page of pagesIn(this.#writer.reader, range))
      for (const [key, value] of page)
        yield { end: Number(key.slice(-END_DIGITS)), bytes: unsealBody(key, value, 'webhook events') }
  }

  recoverRow(webhook: string, end: number): Promise<boolean> {
    return this.#writer.recovery.recover(rowKey(webhook, end), () => true)
  }

  putRow(webhook: string, { end, bytes }: WebhookRow): number {
    const key = rowKey(webhook, end)
    return this.#writer.putNew(key, sealBody(key, 'webhook events', bytes))
  }

  update(webhook: string, state: WebhookState | undefined, deletedEnds: readonly number[]): number {
    const key = stateKey(webhook)
    const deletes = deletedEnds.map((end): StoreOperation => ({ type: 'del', key: rowKey(webhook, end) }))
    if (state === undefined) return this.#writer.write([...deletes, { type: 'del', key }])
    const value = sealBody(key, 'webhook state', Buffer.from(JSON.stringify(state)))
    return this.#writer.write([...deletes, { type: 'put', key, value }])
  }

  whenCommitted(): Promise<void> {
    const sequence = this.#writer.appended
    if (sequence <= this.#writer.committed) return Promise.resolve()
    return new Promise(resolve => this.#waiting.push({ sequence, resolve }))
  }
}

function prefixOf(webhook: string): string {
  return `${WEBHOOKS_PREFIX}${webhook}/`
}

function rowKey(webhook: string, end: number): string {
  return prefixOf(webhook) + String(end).padStart(END_DIGITS, '0')
}

function stateKey(webhook: string): string {
  return `${prefixOf(webhook)}state`
}
