// @ts-check
/** @import { CausesView } from '../../schemas/admin/queues.ts' */
import { ask } from './api.js'
import { amount, element, table, timeOfDay, untrusted, untrustedText } from './dom.js'

/** Counting reads the queue from disk, so a longer one is not counted at every refresh. */
const SHORT_QUEUE_MESSAGES = 2000
const RECOUNT_MS = 30_000

/** @type {{ name: string, atMs: number, view: CausesView } | undefined} */
let latest

/** Returns a queue's dead letters by cause. @param {string} name @param {number} messages The queue's current length. */
export async function causesOf(name, messages) {
  const isLong = messages > SHORT_QUEUE_MESSAGES
  if (!isLong || latest?.name !== name || Date.now() - latest.atMs >= RECOUNT_MS) {
    /** @type {CausesView} */
    const view = await ask(`api/v1/queues/${name}/causes`)
    latest = { name, atMs: Date.now(), view }
  }
  const { atMs, view } = latest
  const extent = `Counted at ${timeOfDay(atMs)} in the oldest ${amount(view.examined)} of ${amount(view.messages)} messages.`
  return [
    table(
      'Dead letters by cause',
      ['#count', 'source', 'reason', 'error', 'example topic'],
      view.causes.map(({ count, source, reason, error, topic }) => [
        amount(count),
        untrusted(source),
        untrusted(reason),
        error === undefined ? '' : untrustedText(error),
        untrusted(topic),
      ]),
    ),
    isLong || view.examined < view.messages ? element('p', { class: 'faint' }, extent) : '',
  ]
}
