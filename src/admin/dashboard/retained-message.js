// @ts-check
/** @import { RetainedPageView, WholeRetainedView } from '../../schemas/admin/messages.ts' */
import { button, confirmed } from './actions.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'

/** @typedef {RetainedPageView['messages'][number]} Listed */

/**
 * A payload can be large, so polling fetches it only when the message has changed. @type {{ key: string, message: WholeRetainedView } |
 * undefined}
 */
let cache

/** Returns the retained message of a topic without its payload; undefined if there is none. @param {string} topic */
export async function findRetained(topic) {
  /** @type {RetainedPageView} */
  const { messages } = await ask(`api/v1/retained?${new URLSearchParams({ filter: topic })}`)
  return messages.find(message => message.topic === topic)
}

/** @param {Listed} listed */
export async function withPayload(listed) {
  const key = JSON.stringify(listed)
  // The broker's own messages have no time, so a change cannot be detected.
  if (key === cache?.key && cache.message.payload !== null && listed.publishedAtMs !== null)
    return cache.message
  /** @type {WholeRetainedView} */
  const message = await ask(`api/v1/retained/message?${new URLSearchParams({ topic: listed.topic })}`)
  cache = { key, message }
  return message
}

/** The broker's own messages cannot be deleted. @param {Listed} listed @param {string} text */
export function deleteButton({ topic, publishedAtMs }, text) {
  const remove = async () => {
    if (await confirmed('Delete the retained message of this topic on all nodes?', 'Delete', topic))
      await ask(`api/v1/retained?${new URLSearchParams({ topic })}`, { method: 'DELETE' })
  }
  return publishedAtMs === null ? '' : operatorControls(button(text, remove))
}
