// @ts-check
/** @import { RetainedDeletedView } from '../../schemas/admin/messages.ts' */
import { confirmed } from './actions.js'
import { ask } from './api.js'
import { counted } from './dom.js'

/**
 * Counts the retained messages that match a filter, and deletes them after a confirmation. Leaving the page stops it.
 *
 * @param {string} filter
 * @param {HTMLElement} progress
 */
export async function deleteMatching(filter, progress) {
  /** @param {boolean} dryRun */
  async function run(dryRun) {
    const query = new URLSearchParams({ filter, dryRun: String(dryRun) })
    let total = 0
    while (progress.isConnected) {
      /** @type {RetainedDeletedView} */
      const { count = 0, next } = await ask(`api/v1/retained?${query}`, { method: 'DELETE' })
      total += count
      progress.textContent = `${dryRun ? 'Found' : 'Deleted'} ${counted(total, 'retained message')}${next ? ' so far…' : '.'}`
      if (!next) return total
      query.set('next', next)
    }
    return 0
  }

  const count = await run(true)
  const question = `Delete ${counted(count, 'retained message')} on all nodes, and any others that match by then? Subscribers receive an empty message for each.`
  if (count > 0 && (await confirmed(question, 'Delete', filter))) await run(false)
}
