// @ts-check
/** @import { TopicsView } from '../../schemas/admin/topics.ts' */
/** @import { Page } from './page.js' */
/** @import { Listed } from './retained-message.js' */
/** @import { Sample } from './topic-tree.js' */
import { button, submitted } from './actions.js'
import { param, paramInput, setParams } from './address.js'
import { ask } from './api.js'
import {
  amount,
  clientLink,
  counted,
  element,
  facts,
  missingData,
  moment,
  size,
  timeOfDay,
  untrusted,
} from './dom.js'
import { LiveView } from './live-view.js'
import { PayloadViewer } from './payload.js'
import { redraw } from './redraw.js'
import { deleteButton, findRetained, withPayload } from './retained-message.js'
import { subscriberList } from './subscriber-list.js'
import { Branch, isDeletion } from './topic-tree.js'

/** The live topic tree. This page's polling keeps the nodes sampling messages. @param {HTMLElement} main @returns {Page} */
export function topicsPage(main) {
  const input = paramInput('filter', { required: true, value: '#' })
  const pause = button('Pause', () => setPaused(!isPaused))
  const paused = element('p', { class: 'missing', hidden: true })
  const root = new Branch(topic => void select(topic))
  const subscribers = subscriberList(() => (param('subscribers') === '' ? '' : param('topic')))
  const [about, controls] = [element('div'), element('div')]
  const viewer = new PayloadViewer()
  const details = element(
    'section',
    { class: 'details', 'aria-label': 'Latest message' },
    about,
    viewer.place,
    controls,
    subscribers.place,
  )
  const tree = element('section', { class: 'tree', 'aria-label': 'Topic tree' }, root.list)
  const explorer = element('div', { class: 'explorer', hidden: true }, tree, details)
  const state = new LiveView(round =>
    sample(round).catch((/** @type {unknown} */ error) => {
      if (!round.aborted) explorer.classList.add('old')
      throw error
    }),
  )
  let isPaused = false
  /** The topics that are shown, which stay the same during a pause. @type {TopicsView | undefined} */
  let view
  let viewAtMs = Date.now()

  /** @param {boolean} wanted */
  function setPaused(wanted) {
    isPaused = wanted
    pause.textContent = isPaused ? 'Resume' : 'Pause'
    paused.hidden = !isPaused
  }

  /** @param {AbortSignal} round */
  async function sample(round) {
    const topic = param('topic')
    const query = new URLSearchParams({ filter: param('filter') || '#', ...(topic !== '' && { topic }) })
    /** @type {TopicsView} */
    const latest = isPaused && view !== undefined ? view : await ask(`api/v1/topics?${query}`)
    round.throwIfAborted()
    if (latest !== view) viewAtMs = Date.now()
    view = latest
    paused.textContent = `Paused. The messages are from ${timeOfDay(viewAtMs)}.`
    explorer.hidden = false
    explorer.classList.remove('old')
    root.update(view.topics, topic)
    await showSelected(
      topic,
      view.topics.find(one => one.topic === topic),
      round,
    )
    return summary(latest)
  }

  /** @param {string} topic @param {Sample | undefined} latest @param {AbortSignal} round */
  async function showSelected(topic, latest, round) {
    const retained = topic === '' ? undefined : await findRetained(topic)
    // The tree omits a retained payload that is only on disk or on another node.
    const isStored = latest?.count === 0 && latest.payload === '' && retained !== undefined
    const whole = isStored ? await withPayload(retained) : latest
    round.throwIfAborted()
    const hint =
      topic === '' ? 'Select a topic to see its latest message.' : 'The tree has no message on this topic.'
    redraw(
      about,
      topic === '' ? '' : element('h2', {}, untrusted(topic)),
      latest === undefined ? element('p', { class: 'faint' }, hint) : messageFacts(latest, retained),
    )
    viewer.place.hidden = latest === undefined || isDeletion(latest)
    if (latest !== undefined) viewer.show(whole?.payload ? whole : latest)
    const showSubscribers = button('Show subscribers', () => void setParams({ subscribers: 'open' }))
    redraw(
      controls,
      element(
        'div',
        { class: 'line' },
        topic === '' || param('subscribers') !== '' ? '' : showSubscribers,
        retained && deleteButton(retained, 'Delete the retained message'),
      ),
    )
  }

  /** @param {string} topic */
  async function select(topic) {
    viewer.resetFormat()
    await setParams({ topic, subscribers: '', page: '' })
    details.scrollIntoView({ block: 'nearest' })
  }

  async function applyFilter() {
    const filter = input.value
    // An invalid filter is refused here, and the tree stays as it is.
    await ask(`api/v1/topics?${new URLSearchParams({ filter, limit: '1' })}`)
    setPaused(false)
    if (input.isConnected) void setParams({ filter })
  }

  main.append(
    element(
      'form',
      { class: 'line', onsubmit: submitted(applyFilter) },
      element('label', { class: 'grow' }, 'Topic filter', input),
      element('button', {}, 'Apply'),
      pause,
    ),
    paused,
    state.place,
    explorer,
  )
  return {
    async update() {
      subscribers.update()
      await state.update()
    },
  }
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

/** @param {Sample} sample @param {Listed | undefined} retained */
function messageFacts(sample, retained) {
  const { count, atMs, publisher, qos, bytes } = sample
  return facts([
    ['published', atMs === null ? 'by the broker' : moment(atMs)],
    ['publisher', publisher === null ? '–' : clientLink(publisher)],
    ['QoS', qos],
    ['size', isDeletion(sample) ? 'empty, to delete the retained message' : size(bytes)],
    ['retained message', retained === undefined ? 'none' : size(retained.bytes)],
    ['messages sampled', amount(count)],
  ])
}
