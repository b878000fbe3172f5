// @ts-check
/** @import { PublishedView } from '../../schemas/admin/messages.ts' */
/** @import { Page } from './page.js' */
/** @import { Listed } from './retained-message.js' */
import { button, submitted } from './actions.js'
import { itemButton, param, paramInput, setParams } from './address.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { amount, choices, element, untrusted, moment, table } from './dom.js'
import { listingPage } from './listing.js'
import { LiveView, ScanView } from './live-view.js'
import { PayloadViewer } from './payload.js'
import { deleteMatching } from './retained-deletion.js'
import { deleteButton, findRetained, withPayload } from './retained-message.js'

/** @param {HTMLElement} main @returns {Page} */
export function messagesPage(main) {
  const search = paramInput('search')
  const progress = element('p', { role: 'status' })
  const selected = new LiveView(selectedMessage)
  const list = new ScanView(round => retainedList(selected.place, progress, round))
  const find = () => {
    progress.replaceChildren()
    void setParams({ search: search.value, page: '' })
  }
  main.append(
    element('h2', {}, 'Publish'),
    publishForm(),
    element('h2', {}, 'Retained messages'),
    element(
      'form',
      { class: 'line', onsubmit: submitted(find) },
      element('label', { class: 'grow' }, 'Part of the topic, or a filter such as site/+/state', search),
      element('button', {}, 'Search'),
    ),
    progress,
    selected.place,
    list.place,
  )
  return {
    async update() {
      list.update()
      await selected.update()
    },
  }
}

/** @param {PublishedView} published */
function publishOutcome({ topic, routedTopic, accepted, dropped }) {
  if (dropped !== undefined) return ['Not published to ', untrusted(topic), `: ${dropped}.`]
  return [
    accepted ? 'Published to ' : 'Published, but a lagging node will receive it later: ',
    untrusted(routedTopic ?? topic),
    ...(routedTopic === undefined ? [] : [', rewritten from ', untrusted(topic)]),
  ]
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
    const published = await ask('api/v1/publish', { method: 'POST', body })
    outcome.replaceChildren(...publishOutcome(published))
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

async function selectedMessage() {
  const topic = param('topic')
  if (topic === '') return ''
  const heading = element('h3', {}, 'On ', untrusted(topic))
  const listed = await findRetained(topic)
  if (listed === undefined) return [heading, element('p', {}, 'This topic has no retained message.')]
  const message = await withPayload(listed)
  return [
    heading,
    message.payload === null && message.withheld !== true
      ? element('p', {}, 'The node that stores this large message is not responding.')
      : new PayloadViewer().show(message),
  ]
}

/** @param {HTMLElement} details @param {HTMLElement} progress @param {AbortSignal} round */
function retainedList(details, progress, round) {
  const search = param('search')
  const isFilter = /[+#]|^\$/.test(search)
  const deleteAll = operatorControls(button('Delete all matching', () => deleteMatching(search, progress)))
  /** @param {Listed[]} messages */
  const render = messages => [
    isFilter ? element('p', {}, deleteAll) : '',
    table(
      'Retained messages',
      ['topic', '#QoS', '#bytes', 'published', 'expires', ''],
      messages.map(message => rowOf(message, details)),
    ),
  ]
  const path = `api/v1/retained?${new URLSearchParams(isFilter ? { filter: search } : { text: search })}`
  return listingPage({ path, field: 'messages', none: 'No retained message matches.', render }, round)
}

/** @param {Listed} message @param {HTMLElement} details */
function rowOf(message, details) {
  const { topic, qos, bytes, publishedAtMs, expiresAtMs } = message
  return [
    itemButton(untrusted(topic), { topic }, details),
    qos,
    amount(bytes),
    publishedAtMs === null ? 'by the broker' : moment(publishedAtMs),
    expiresAtMs === null ? 'never' : moment(expiresAtMs),
    deleteButton(message, 'Delete'),
  ]
}
