// @ts-check
/** @import { PurgeView, QueueLookView, QueuesView, QueueView, RedriveView, RepublishView } from '../../schemas/admin/queues.ts' */
/** @import { Page } from './page.js' */
import { button, confirmed } from './actions.js'
import { itemButton, param, setParams } from './address.js'
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { causesOf } from './dead-letter-causes.js'
import {
  amount,
  connectorLink,
  counted,
  duration,
  element,
  missingData,
  missingItem,
  untrusted,
  untrustedText,
  table,
  timeOfDay,
} from './dom.js'
import { LiveView } from './live-view.js'
import { payloadCell } from './payload.js'
import { queueForm } from './queue-form.js'
import { redraw } from './redraw.js'

/** @param {HTMLElement} main @returns {Page} */
export function queuesPage(main) {
  const list = element('div', {})
  const shown = new LiveView(async () =>
    selected ? await detailsOf(selected) : missingItem('queue', param('id')),
  )
  /** The outcome of the latest action. */
  const outcome = element('p', { role: 'status' })
  /** @type {QueueView | undefined} */
  let selected
  /** Each queue's count of acknowledged messages at the previous poll, for the rate. @type {Map<string, { done: number, atMs: number }>} */
  const before = new Map()
  /** Names of the queues that receive dead letters. @type {Set<string | undefined>} */
  let deadLetterQueues = new Set()
  main.append(
    element('h2', {}, 'Durable queues'),
    list,
    shown.place,
    outcome,
    element('h2', {}, 'Create a queue'),
    queueForm(),
  )

  async function update() {
    /** @type {QueuesView} */
    const { queues, unresponsive = [] } = await ask('api/v1/queues')
    deadLetterQueues = new Set(
      queues.map(({ name, usage, deadLetters }) => (usage === 'dead-letters' ? name : deadLetters)),
    )
    redraw(
      list,
      missingData({ unresponsive }, 'The counts may be incomplete.'),
      queues.length === 0
        ? element('p', {}, 'No queues. A durable queue stores messages until a consumer acknowledges them.')
        : table(
            'Durable queues',
            ['queue', '#messages', 'oldest', '#in flight', '#done /s', '#dead letters', '#consumers', 'node'],
            queues.map(rowOf),
          ),
    )
    if (param('id') !== '' && param('id') !== selected?.name) outcome.replaceChildren()
    selected = queues.find(({ name }) => name === param('id'))
    await shown.update()
  }

  /** @param {QueueView} queue */
  function rowOf(queue) {
    const { name, status } = queue
    const link = element(
      'span',
      {},
      itemButton(name, { id: name }, shown.place),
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
  async function detailsOf({ name, filters, ordered, ackTopics, partitions, status, isConnector }) {
    /** @type {QueueLookView} */
    const { messages } = await ask(`api/v1/queues/${name}/messages`)
    // Only the first messages are fetched. If this is a dead-letter queue, assume that the unfetched ones include dead letters.
    const hasDeadLetters =
      messages.some(({ deadLetter }) => deadLetter !== undefined) ||
      (deadLetterQueues.has(name) && (status?.messages ?? 0) > messages.length)
    return [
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
      ...(hasDeadLetters ? await causesOf(name, status?.messages ?? 0) : []),
      messages.length === 0
        ? element('p', {}, status?.messages === 0 ? 'The queue is empty.' : 'No message could be read.')
        : table(
            'The first messages',
            ['topic', 'message', '#attempts', ''],
            messages.map(({ topic, attempts, state, deadLetter, ...payload }) => [
              untrusted(topic),
              payloadCell(payload.withheld === true ? { ...payload, payload: null } : payload),
              attempts,
              deadLetter === undefined
                ? state.replace('-', ' ')
                : untrustedText(`${state.replace('-', ' ')}; ${originText(deadLetter)}`),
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
            hasDeadLetters ? button('Redrive dead letters', () => redrive(name)) : '',
            ' ',
            button('Republish all messages', () => putBack(name)),
            ' ',
            button('Purge the queue', () => purge(name)),
            ' ',
            button('Delete the queue', () => remove(name)),
          ),
    ]
  }

  /** @param {string} name */
  async function redrive(name) {
    if (!(await confirmed('Return every dead letter in this queue to its source queue?', 'Redrive', name)))
      return
    /** @type {RedriveView} */
    const { redriven, ...left } = await ask(`api/v1/queues/${name}/redrive`, { method: 'POST', body: {} })
    report(`${amount(redriven)} redriven, ${amount(left.remaining)} remaining.${unreachableText(left)}`)
  }

  /** @param {string} name */
  async function putBack(name) {
    const question =
      'Republish every message to its original topic, and remove it from this queue? Subscribers and other queues of those topics receive it again.'
    if (!(await confirmed(question, 'Republish', name))) return
    /** @type {RepublishView} */
    const result = await ask(`api/v1/queues/${name}/republish`, { method: 'POST', body: {} })
    const { published, remaining = 0 } = result
    const what = published === 1 ? '1 message was' : `${amount(published)} messages were`
    const rest = remaining === 0 ? '' : `, ${amount(remaining)} remaining`
    report(`${what} republished${rest}.${unreachableText(result)}`)
  }

  /** @param {string} name */
  async function purge(name) {
    const question =
      'Discard every message in this queue, including those that consumers have not acknowledged? The queue itself stays.'
    if (!(await confirmed(question, 'Purge', name))) return
    /** @type {PurgeView} */
    const result = await ask(`api/v1/queues/${name}/purge`, { method: 'POST', body: {} })
    report(`${counted(result.purged, 'message')} discarded.${unreachableText(result)}`)
  }

  /** @param {string} name */
  async function remove(name) {
    if (!(await confirmed('Delete this queue and its messages?', 'Delete', name))) return
    await ask(`api/v1/queues/${name}`, { method: 'DELETE' })
    report(`${name} is deleted.`)
    if (outcome.isConnected) void setParams({ id: '' })
  }

  /** @param {string} text */
  function report(text) {
    outcome.replaceChildren(`${timeOfDay(Date.now())}: ${text}`)
  }

  return { update }
}

/** @param {NonNullable<QueueLookView['messages'][number]['deadLetter']>} origin */
function originText({ source, reason, error }) {
  return `from ${source}: ${reason}${error === undefined ? '' : `: ${error}`}`
}

/** @param {Pick<RedriveView, 'unreachablePartitions'>} result */
function unreachableText({ unreachablePartitions: count }) {
  return count === undefined ? '' : ` ${counted(count, 'partition')} did not respond.`
}
