// @ts-check
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
import { element } from './dom.js'

/** A drop-down for the node that a page queries. The node that serves the dashboard proxies requests to the selected node. */
export class NodeChoice {
  /** @type {readonly string[]} */
  #names = []
  #allText

  /** @param {string} label @param {string} [allText] Adds a first, preselected option for all nodes. */
  constructor(label, allText) {
    this.#allText = allText
    this.select = element('select')
    this.label = element('label', {}, label, this.select)
  }

  /** @returns {string | undefined} */
  get node() {
    return this.select.value === '' ? undefined : this.select.value
  }

  /** The selected node, or all of them. */
  get nodes() {
    return this.node === undefined ? this.#names : [this.node]
  }

  /** @param {NodeStatusView} status */
  update({ cluster: { members, nodeId } }) {
    // Omit promoted replicas, which have no admin API.
    const names = members
      .filter(({ promotedReplica }) => promotedReplica === undefined)
      .map(member => member.nodeId)
    if (names.join('\n') === this.#names.join('\n')) return
    this.#names = names
    const chosen = this.node ?? (this.#allText === undefined ? nodeId : undefined)
    this.select.replaceChildren(
      this.#allText === undefined ? '' : element('option', { value: '' }, this.#allText),
      ...names.map(name => element('option', { value: name, selected: name === chosen }, name)),
    )
  }
}
