// @ts-check
/** @import { TopicsView } from '../../schemas/admin/topics.ts' */
import { counted, element, untrusted, untrustedText } from './dom.js'
import { preview } from './payload.js'

/** @typedef {TopicsView['topics'][number]} Sample */

/** A new branch starts expanded if it has at most this many children and its depth is below `OPEN_DEPTH_MAX`. */
const OPEN_CHILDREN_MAX = 10
const OPEN_DEPTH_MAX = 4
const byName = new Intl.Collator('en', { numeric: true })

/**
 * A node of the topic tree. Its DOM is updated in place, so that focus and clicks survive a refresh. Its children exist
 * only while it is expanded.
 */
export class Branch {
  list = element('ul')
  /** @type {Map<string, Branch>} */
  #children = new Map()
  /** The latest message of each topic at or below this level. @type {readonly Sample[]} */
  #samples = []
  /** @type {Sample | undefined} */
  #own
  /** @type {string | undefined} */
  #selected
  /** @type {boolean | undefined} */
  #isOpen
  #path
  #select
  #toggle
  #value = element('span')
  #button

  /**
   * @param {(topic: string) => void} select Called when the user clicks a topic.
   * @param {readonly string[]} levels Empty for the root, which only has a `list`.
   */
  constructor(select, levels = []) {
    this.levels = levels
    this.#select = select
    this.#path = levels.join('/')
    this.#isOpen = levels.length === 0 ? true : undefined
    const onclick = () => this.#flip()
    this.#toggle = element('button', {
      type: 'button',
      class: 'toggle',
      'aria-label': `Expand ${this.#path}`,
      onclick,
    })
    this.#button = element(
      'button',
      {
        type: 'button',
        class: 'topic',
        'aria-label': this.#path,
        onclick: () => (this.#own === undefined ? this.#flip() : select(this.#path)),
      },
      untrusted(levels.at(-1) ?? ''),
      this.#value,
    )
    this.item = element('li', {}, element('div', {}, this.#toggle, this.#button), this.list)
  }

  /** @param {readonly Sample[]} samples @param {string | undefined} selected */
  update(samples, selected) {
    const own = this.levels.length === 0 ? undefined : samples.find(({ topic }) => topic === this.#path)
    const hasChanged = this.#samples.length > 0 && total(samples) > total(this.#samples)
    this.#samples = samples
    this.#selected = selected
    this.#own = own
    const below = samples.filter(sample => sample !== own)
    const groups = Map.groupBy(below, ({ topic }) => topic.split('/', this.levels.length + 1).at(-1) ?? '')
    const isSmall = groups.size <= OPEN_CHILDREN_MAX && this.levels.length < OPEN_DEPTH_MAX
    if (groups.size > 0) this.#isOpen ??= isSmall || selected?.startsWith(`${this.#path}/`) === true
    const isOpen = this.#isOpen === true

    this.#toggle.toggleAttribute('disabled', groups.size === 0)
    this.#toggle.setAttribute('aria-expanded', String(isOpen))
    this.#button.setAttribute('aria-current', String(own !== undefined && own.topic === selected))
    this.#value.className = own === undefined || isDeletion(own) ? 'faint' : 'value'
    this.#value.textContent = own === undefined ? counted(below.length, 'topic') : valueText(own)
    if (hasChanged && (groups.size === 0 || !isOpen) && !matchMedia('(prefers-reduced-motion)').matches)
      this.#value.animate({ color: ['var(--accent)', 'var(--accent)'], opacity: [0.4, 1] }, 600)
    if (!isOpen) groups.clear()
    this.#updateChildren(groups)
  }

  /** @param {Map<string, Sample[]>} groups */
  #updateChildren(groups) {
    for (const [name, child] of this.#children) {
      if (groups.has(name)) continue
      child.item.remove()
      this.#children.delete(name)
    }
    let next = this.list.firstChild
    for (const [name, samples] of [...groups].sort(([a], [b]) => byName.compare(a, b) || (a < b ? -1 : 1))) {
      const child = this.#children.get(name) ?? new Branch(this.#select, [...this.levels, name])
      this.#children.set(name, child)
      child.update(samples, this.#selected)
      if (child.item === next) next = next.nextSibling
      else this.list.insertBefore(child.item, next)
    }
  }

  #flip() {
    this.#isOpen = this.#isOpen !== true
    this.update(this.#samples, this.#selected)
  }
}

/** An empty message with the retain flag deletes the topic's retained message [MQTT-3.3.1-6]. @param {Sample} sample */
export function isDeletion({ retain, bytes }) {
  return retain && bytes === 0
}

/** @param {Sample} sample */
function valueText(sample) {
  return isDeletion(sample) ? 'retained message deleted' : untrustedText(preview(sample)).textContent
}

/** @param {readonly Sample[]} samples */
function total(samples) {
  return samples.reduce((sum, { count }) => sum + count, 0)
}
