// @ts-check
/** @import { QueueLookView, QueuesView, QueueView, RedriveView, RepublishView } from '../../schemas/admin/queues.ts' */
/** @import { Page } from './page.js' */
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import {
  amount,
  button,
  confirmed,
  connectorLink,
  counted,
  duration,
  element,
  missingData,
  untrusted,
  submitted,
  table,
} from './dom.js'
import { payloadCell } from './payload.js'

/** @param {HTMLElement} main @returns {Page} */
export function queuesPage(main) {
  const list = element('div', {})
  const shown = element('div', { 'aria-live': 'polite' })
  /** Each queue's count of acknowledged messages at the previous poll, for the rate. @type {Map<string, { done: number, atMs: number }>} */
  const before = new Map()
  /** Names of the queues that receive dead letters. @type {Set<string | undefined>} */
  let deadLetterQueues = new Set()
  main.append(
    element('h2', {}, 'Durable queues'),
    list,
    shown,
    element('h2', {}, 'Create a queue'),
    creation(update),
  )

  async function update() {
    /** @type {QueuesView} */
    const { queues, unresponsive = [] } = await ask('api/v1/queues')
    deadLetterQueues = new Set(
      queues.map(({ name, usage, deadLetters }) => (usage === 'dead-letters' ? name : deadLetters)),
    )
    list.replaceChildren(
      missingData({ unresponsive }, 'The counts may be incomplete.'),
      queues.length === 0
        ? element('p', {}, 'No queues. A durable queue stores messages until a consumer acknowledges them.')
        : table(
            'Durable queues',
            ['queue', '#messages', 'oldest', '#in flight', '#done /s', '#dead letters', '#consumers', 'node'],
            queues.map(rowOf),
          ),
    )
  }

  /** @param {QueueView} queue */
  function rowOf(queue) {
    const { name, status } = queue
    const link = element(
      'span',
      {},
      element('button', { type: 'button', class: 'link', onclick: () => void show(queue) }, name),
      queue.isConnector === true ? element('span', { class: 'faint' }, ' (connector backlog)') : '',
    )
    if (status === null) return [link, '', '', '', '', '', '', 'unreachable']
    const { messages, oldestMs, inflight, deadLetters, consumers, nodeId } = status
    return [
      link,
      amount(messages),
      oldestMs === null ? '' : duration(oldestMs),
      amount(inflight),
      rate(name, status.done),
      amount(deadLetters),
      amount(consumers.length),
      nodeId,
    ]
  }

  /** @param {string} name @param {number} done */
  function rate(name, done) {
    const atMs = performance.now()
    const last = before.get(name)
    before.set(name, { done, atMs })
    return last === undefined || done < last.done
      ? ''
      : amount((1000 * (done - last.done)) / (atMs - last.atMs))
  }

  /** @param {QueueView} queue */
  async function show({ name, filters, ordered, ackTopics, partitions, status, isConnector }) {
    /** @type {QueueLookView} */
    const { messages } = await ask(`api/v1/queues/${name}/messages`)
    // Only the first messages are fetched. If this is a dead-letter queue, assume that the unfetched ones include dead letters.
    const hasDeadLetters =
      messages.some(({ deadLetter }) => deadLetter !== undefined) ||
      (deadLetterQueues.has(name) && (status?.messages ?? 0) > messages.length)
    shown.replaceChildren(
      element('h3', {}, name),
      element(
        'p',
        {},
        'Topics: ',
        filters.flatMap(filter => [untrusted(filter), ', ']),
        `$queue/${name}/#.`,
        ackTopics ? ` Consumers acknowledge by publishing to $queue/${name}/$ack.` : '',
        ordered ? ' Ordered: one message at a time per partition-key, or else per topic.' : '',
      ),
      partitions === 1
        ? ''
        : table(
            'Partitions',
            ['partition', 'node', '#messages', 'oldest', '#in flight'],
            (status?.partitions ?? []).map(({ partition, nodeId, messages: count, oldestMs, inflight }) => [
              partition,
              nodeId,
              amount(count),
              oldestMs === null ? '' : duration(oldestMs),
              amount(inflight),
            ]),
          ),
      (status?.consumers ?? []).length === 0
        ? element('p', {}, 'No consumers.')
        : table(
            'Consumers',
            ['client', 'node', '#in flight', ''],
            (status?.consumers ?? []).map(({ clientId, nodeId, inflight, isSilent, isReader }) => [
              untrusted(clientId),
              nodeId,
              inflight,
              isSilent ? 'unresponsive' : isReader ? 'read-only' : '',
            ]),
          ),
      messages.length === 0
        ? element('p', {}, 'The queue is empty.')
        : table(
            'The first messages',
            ['topic', 'message', '#attempts', ''],
            messages.map(({ topic, attempts, state, deadLetter, ...payload }) => [
              untrusted(topic),
              payloadCell(payload.withheld === true ? { ...payload, payload: null } : payload),
              attempts,
              deadLetter === undefined
                ? state.replace('-', ' ')
                : untrusted(`${state.replace('-', ' ')}; from ${deadLetter.source}: ${deadLetter.reason}`),
            ]),
          ),
      isConnector === true
        ? element(
            'p',
            {},
            'This queue is the backlog of the ',
            connectorLink(name),
            ', and is managed with it.',
          )
        : operatorControls(
            hasDeadLetters ? button('Redrive dead letters', () => void redrive(name)) : '',
            ' ',
            button('Republish all messages', () => void putBack(name)),
            ' ',
            button('Delete the queue', () => void remove(name)),
          ),
    )
    shown.scrollIntoView({ block: 'nearest' })
  }

  /** @param {string} name */
  async function redrive(name) {
    if (!(await confirmed('Return every dead letter in this queue to its source queue?', 'Redrive', name)))
      return
    /** @type {RedriveView} */
    const { redriven, ...left } = await ask(`api/v1/queues/${name}/redrive`, { method: 'POST', body: {} })
    await report(`${amount(redriven)} redriven, ${amount(left.remaining)} remaining.${unreachableText(left)}`)
  }

  /** @param {string} name */
  async function putBack(name) {
    const question = 'Republish every message to its original topic, and remove it from this queue?'
    if (!(await confirmed(question, 'Republish', name))) return
    /** @type {RepublishView} */
    const result = await ask(`api/v1/queues/${name}/republish`, { method: 'POST', body: {} })
    const { published, remaining = 0 } = result
    const what = published === 1 ? '1 message was' : `${amount(published)} messages were`
    const rest = remaining === 0 ? '' : `, ${amount(remaining)} remaining`
    await report(`${what} republished${rest}.${unreachableText(result)}`)
  }

  /** @param {string} name */
  async function remove(name) {
    if (!(await confirmed('Delete this queue and its messages?', 'Delete', name))) return
    await ask(`api/v1/queues/${name}`, { method: 'DELETE' })
    await report(`${name} is deleted.`)
  }

  /** @param {string} outcome */
  async function report(outcome) {
    shown.replaceChildren(element('p', {}, outcome))
    await update()
  }

  return { update }
}

/** @param {Pick<RedriveView, 'unreachablePartitions'>} result */
function unreachableText({ unreachablePartitions: count }) {
  return count === undefined ? '' : ` ${counted(count, 'partition')} did not respond.`
}

/** @param {() => Promise<void>} made */
function creation(made) {
  const name = element('input', { required: true, autocomplete: 'off' })
  const filters = element('input', { autocomplete: 'off' })
  const deadLetters = element('input', { autocomplete: 'off' })
  const ordered = element('input', { type: 'checkbox' })
  const partitions = element('input', { type: 'number', min: '1', max: '64', value: '1' })

  async function create() {
    const body = {
      filters: filters.value.split(' ').filter(filter => filter !== ''),
      ordered: ordered.checked,
      partitions: Number(partitions.value),
      ...(deadLetters.value === '' ? {} : { deadLetters: deadLetters.value }),
    }
    await ask(`api/v1/queues/${encodeURIComponent(name.value)}`, { method: 'PUT', body })
    await made()
  }

  return element(
    'form',
    { onsubmit: submitted(create) },
    operatorControls(
      element(
        'div',
        { class: 'line' },
        element('label', {}, 'Name', name),
        element('label', { class: 'grow' }, 'Topic filters, separated by spaces', filters),
        element('label', {}, 'Dead-letter queue', deadLetters),
        element('label', {}, 'Partitions', partitions),
        element('label', { class: 'check' }, ordered, 'Ordered by key'),
      ),
      element('p', {}, element('button', {}, 'Create')),
    ),
  )
}
