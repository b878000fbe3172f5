// @ts-check
/** @import { RulesView } from '../../schemas/admin/rules.ts' */
import { ask } from './api.js'

/** @returns {Promise<RulesView>} */
export function loadRules() {
  return ask('api/v1/rules')
}

/**
 * Sends a request with a list of rules. An error names the faulty rule instead of its index, because the user sees only one rule.
 *
 * @template T
 * @param {string} path
 * @param {{ method: 'PUT' | 'POST', body: { rules: Record<string, unknown>[] | undefined } }} request
 * @returns {Promise<T>}
 */
export async function sendRules(path, { method, body }) {
  try {
    return await ask(path, { method, body })
  } catch (error) {
    if (error instanceof Error)
      error.message = error.message.replace(
        /(?<=^|; )rules\.(\d+)(\.)?/g,
        (_, index, dot) => `rule ${String(body.rules?.[Number(index)]?.['name'])}${dot ? ', ' : ''}`,
      )
    throw error
  }
}
