// @ts-check
/** @import { WholeRetainedView } from '../../schemas/admin/messages.ts' */
/** @import { TopicsView } from '../../schemas/admin/topics.ts' */
/** @import { Page } from './page.js' */
/** @import { Sample } from './topic-tree.js' */
import { ask } from './api.js'
import {
  amount,
  button,
  clientLink,
  counted,
  element,
  facts,
  missingData,
  moment,
  size,
  submitted,
  untrusted,
} from './dom.js'
import { PayloadViewer } from './payload.js'
import { subscriberList } from './subscriber-list.js'
import { Branch } from './topic-tree.js'

/** The live topic tree. This page's polling keeps the nodes sampling messages. @param {HTMLElement} main @returns {Page} */
export function topicsPage(main) {
  const input = element('input', { required: true, value: '#', autocomplete: 'off' })
  const pause = button('Pause', () => setPaused(!isPaused))
  const state = element('div')
  const root = new Branch(topic => void select(topic))
  const about = element(
    'div',
    {},
    element('p', { class: 'faint' }, 'Select a topic to see its latest message.'),
  )
  const details = element('section', { class: 'details', 'aria-label': 'Latest message' }, about)
  const subscribers = element('div')
  let viewer = new PayloadViewer()
  let filter = input.value
  let isPaused = false
  /** @type {string | undefined} */
  let selected
  /** The sample currently shown in `details`, as JSON, to detect changes. */
  let shown = ''
  let requestCount = 0

  /** @param {boolean} paused */
  function setPaused(paused) {
    isPaused = paused
    pause.textContent = paused ? 'Resume' : 'Pause'
  }

  async function refresh() {
    const request = ++requestCount
    const query = new URLSearchParams({ filter, ...(selected !== undefined && { topic: selected }) })
    /** @type {TopicsView} */
    const view = await ask(`api/v1/topics?${query}`)
    if (request !== requestCount) return
    state.replaceChildren(...summary(view))
    root.update(view.topics, selected)
    const sample = view.topics.find(({ topic }) => topic === selected)
    if (sample !== undefined && JSON.stringify(sample) !== shown) await show(sample)
  }

  /** @param {Sample} sample */
  async function show(sample) {
    shown = JSON.stringify(sample)
    const { topic, count, payload, bytes } = sample
    // The topic listing omits a retained payload that is only on disk or on another node, so fetch it separately.
    const isStored = count === 0 && payload === '' && bytes > 0
    /** @type {Sample | WholeRetainedView} */
    const whole = isStored ? await ask(`api/v1/retained/message?${new URLSearchParams({ topic })}`) : sample
    if (topic !== selected) return
    about.replaceChildren(element('h2', {}, untrusted(topic)), messageFacts(sample))
    const place = viewer.show({ ...whole, payload: whole.payload ?? payload })
    if (!place.isConnected) details.replaceChildren(about, place, subscribers)
  }

  /** @param {string} topic */
  async function select(topic) {
    selected = topic
    subscribers.replaceChildren(
      element(
        'p',
        {},
        button('Show subscribers', () => subscribers.replaceChildren(subscriberList(topic))),
      ),
    )
    shown = ''
    viewer = new PayloadViewer()
    await refresh()
    details.scrollIntoView({ block: 'nearest' })
  }

  async function applyFilter() {
    const previous = filter
    filter = input.value
    setPaused(false)
    try {
      await refresh()
    } catch (problem) {
      filter = previous
      throw problem
    }
  }

  main.append(
    element(
      'form',
      { class: 'line', onsubmit: submitted(applyFilter) },
      element('label', { class: 'grow' }, 'Topic filter', input),
      element('button', {}, 'Apply'),
      pause,
    ),
    state,
    element(
      'div',
      { class: 'explorer' },
      element('section', { class: 'tree', 'aria-label': 'Topic tree' }, root.list),
      details,
    ),
  )
  return { update: () => (isPaused ? undefined : refresh()) }
}

/** @param {TopicsView} view */
function summary(view) {
  const { topics, more, skipped } = view
  const messages = topics.reduce((sum, { count }) => sum + count, 0)
  return [
    element(
      'p',
      { class: 'faint' },
      topics.length === 0
        ? 'No matching message yet. Topics appear as clients publish.'
        : `${counted(topics.length, 'topic')}, ${counted(messages, 'message')} sampled.`,
      more ? element('span', { class: 'warn' }, ' More topics match than are shown: narrow the filter.') : '',
      skipped ? ' The rate is too high to sample every message.' : '',
    ),
    missingData(view, 'Messages published there are missing.'),
  ]
}

/** @param {Sample} sample */
function messageFacts({ count, atMs, publisher, qos, retain, bytes }) {
  return facts([
    ['published', atMs === null ? 'by the broker' : moment(atMs)],
    ['publisher', publisher === null ? '–' : clientLink(publisher)],
    ['QoS', retain ? `${qos}, retained` : qos],
    ['size', size(bytes)],
    ['messages sampled', amount(count)],
  ])
}
