// @ts-check
/** @import { PublishedView, RetainedPageView, WholeRetainedView } from '../../schemas/admin/messages.ts' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { amount, button, choices, confirmed, element, untrusted, moment, submitted, table } from './dom.js'
import { PayloadViewer } from './payload.js'
import { deleteMatching } from './retained-deletion.js'

/** @param {HTMLElement} main @returns {Page} */
export function messagesPage(main) {
  main.append(
    element('h2', {}, 'Publish'),
    publishForm(),
    element('h2', {}, 'Retained messages'),
    ...retainedList(),
  )
  return { update: () => undefined }
}

function publishForm() {
  const topic = element('input', { required: true, autocomplete: 'off' })
  const payload = element('textarea', { rows: 3 })
  const qos = choices(['0', '1', '2'])
  const retain = element('input', { type: 'checkbox' })
  const outcome = element('p', { role: 'status' })

  async function publish() {
    outcome.replaceChildren()
    const body = {
      topic: topic.value,
      payload: payload.value,
      qos: Number(qos.value),
      retain: retain.checked,
    }
    /** @type {PublishedView} */
    const { accepted } = await ask('api/v1/publish', { method: 'POST', body })
    outcome.replaceChildren(
      accepted ? 'Published to ' : 'Published, but a lagging node will receive it later: ',
      untrusted(topic.value),
    )
  }

  return element(
    'form',
    { onsubmit: submitted(publish) },
    operatorControls(
      element(
        'div',
        { class: 'line' },
        element('label', { class: 'grow' }, 'Topic', topic),
        element('label', {}, 'QoS', qos),
        element('label', { class: 'check' }, retain, 'Retain'),
      ),
      element('label', {}, 'Message', payload),
      element('p', {}, element('button', {}, 'Publish')),
    ),
    outcome,
  )
}

function retainedList() {
  const search = element('input', { type: 'search', autocomplete: 'off' })
  const shown = element('div', { 'aria-live': 'polite' })
  const list = element('div', { 'aria-live': 'polite' })
  const progress = element('p', { role: 'status' })
  let requestCount = 0

  /** @param {string} filter */
  function deleteAllControl(filter) {
    const deleteAll = async () => {
      control.disabled = true
      try {
        await deleteMatching(filter, progress)
      } finally {
        await listRetained(undefined)
      }
    }
    const control = operatorControls(button('Delete all matching', () => void deleteAll()))
    return element('p', {}, control)
  }

  /** @param {string} topic */
  async function show(topic) {
    /** @type {WholeRetainedView} */
    const message = await ask(`api/v1/retained/message?${new URLSearchParams({ topic })}`)
    shown.replaceChildren(
      element('h3', {}, 'On ', untrusted(topic)),
      message.payload === null && message.withheld !== true
        ? element('p', {}, 'The node that stores this large message is not responding.')
        : new PayloadViewer().show(message),
    )
    shown.scrollIntoView({ block: 'nearest' })
  }

  /** @param {string} topic @param {HTMLElement} row */
  async function remove(topic, row) {
    if (!(await confirmed('Delete the retained message of this topic on all nodes?', 'Delete', topic))) return
    await ask(`api/v1/retained?${new URLSearchParams({ topic })}`, { method: 'DELETE' })
    row.replaceChildren('deleted')
  }

  /** @param {string | undefined} from */
  async function listRetained(from) {
    const request = ++requestCount
    const text = search.value
    const wanted = /[+#]|^\$/.test(text) ? { filter: text } : { text }
    /** @type {RetainedPageView['messages']} */
    const messages = []
    let next = from
    // Skip empty pages: the node limits how many messages it scans per page, so later pages may still have matches.
    do {
      const query = new URLSearchParams(next === undefined ? { ...wanted, limit: '50' } : { next })
      /** @type {RetainedPageView} */
      const page = await ask(`api/v1/retained?${query}`)
      messages.push(...page.messages)
      next = page.next ?? undefined
    } while (next !== undefined && messages.length === 0)
    if (request !== requestCount) return
    const more = next
    list.replaceChildren(
      'filter' in wanted && messages.length > 0 ? deleteAllControl(text) : '',
      messages.length === 0
        ? element('p', {}, 'No retained message matches.')
        : table(
            'Retained messages',
            ['topic', '#QoS', '#bytes', 'published', 'expires', ''],
            messages.map(rowOf),
          ),
      more === undefined ? '' : button('Next page', () => void listRetained(more)),
    )
  }

  /** @param {RetainedPageView['messages'][number]} message */
  function rowOf({ topic, qos, bytes, publishedAtMs, expiresAtMs }) {
    const removal = operatorControls(button('Delete', () => void remove(topic, removal)))
    return [
      element('button', { type: 'button', class: 'link', onclick: () => void show(topic) }, untrusted(topic)),
      qos,
      amount(bytes),
      publishedAtMs === null ? 'by the broker' : moment(publishedAtMs),
      expiresAtMs === null ? 'never' : moment(expiresAtMs),
      publishedAtMs === null ? '' : removal,
    ]
  }

  const form = element(
    'form',
    { class: 'line', onsubmit: submitted(() => listRetained(undefined)) },
    element('label', { class: 'grow' }, 'Part of the topic, or a filter such as site/+/state', search),
    element('button', {}, 'Search'),
  )
  void listRetained(undefined)
  return [form, progress, shown, list]
}
