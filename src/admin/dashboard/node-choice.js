// @ts-check
/** @import { NodeStatusView } from '../../schemas/admin/status.ts' */
/** @import { Changes } from './address.js' */
import { param, paramSelect } from './address.js'
import { element } from './dom.js'
import { redraw } from './redraw.js'

/**
 * A drop-down for the node that a page queries. The node that serves the dashboard proxies requests to the selected node. Only the user
 * changes the selection: a node that stops stays selected.
 */
export class NodeChoice {
  /** @type {readonly string[]} */
  #names = []
  /** @type {string | undefined} */
  #default
  #name
  #allText
  #select

  /**
   * @param {string} label
   * @param {object} options
   * @param {string} [options.name] The parameter of the address.
   * @param {string} [options.allText] Adds a first, preselected option for all nodes.
   * @param {Changes} [options.resets] See `paramSelect`.
   */
  constructor(label, { name = 'node', allText, resets } = {}) {
    this.#name = name
    this.#allText = allText
    this.#select = paramSelect(name, element('select'), resets)
    this.label = element('label', {}, label, this.#select)
  }

  /** Undefined for all nodes. */
  get node() {
    return param(this.#name) || this.#default
  }

  /** The selected node, or all of them. */
  get nodes() {
    return this.node === undefined ? this.#names : [this.node]
  }

  /** True if the selected node is not a running member. */
  get isAbsent() {
    return this.node !== undefined && !this.#names.includes(this.node)
  }

  /** @param {NodeStatusView} status */
  update({ cluster: { members, nodeId } }) {
    // Omit promoted replicas, which have no admin API.
    this.#names = members
      .filter(({ promotedReplica }) => promotedReplica === undefined)
      .map(member => member.nodeId)
    if (this.#allText === undefined) this.#default ??= nodeId
    const { node = '' } = this
    const option = (/** @type {string} */ value, text = value) =>
      element('option', { value, 'data-key': value }, text)
    redraw(
      this.#select,
      this.#allText === undefined ? [] : option('', this.#allText),
      this.#names.map(name => option(name)),
      this.isAbsent ? option(node, `${node} (not running)`) : [],
    )
    if (this.#select.value !== node) this.#select.value = node
  }
}
