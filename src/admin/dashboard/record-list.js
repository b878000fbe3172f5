// @ts-check
/** @import { PageView, WrittenView } from '../../schemas/admin/directory.ts' */
/** @import { Child } from './dom.js' */
import { ask } from './api.js'
import { amount, button, confirmed, element, submitted, table, untrusted } from './dom.js'
import { nameInput, openEditor, pendingNotice } from './editor.js'

/** @typedef {{ next: string, offset: number }} PageStart A page's cursor, and the number of records before it. */

/**
 * A searchable table of one kind of directory record, with the requests that change them.
 *
 * @template {{ name: string, revision: number }} View
 */
export class RecordList {
  /** The pages after the first, up to the one that is shown. @type {PageStart[]} */
  #trail = []

  /**
   * @param {string} kind
   * @param {string[]} headings Of the columns after the name.
   * @param {(record: View) => Child[]} cells
   */
  constructor(kind, headings, cells) {
    this.kind = kind
    this.headings = headings
    this.cells = cells
    this.shown = ''
    this.search = element('input', { type: 'search', oninput: () => this.#turnTo([]) })
    this.rows = element('div')
    this.outcome = element('div', { role: 'status' })
    const label = element('label', { class: 'grow' }, `Find ${kind} by prefix`, this.search)
    const form = element(
      'form',
      { class: 'line', onsubmit: submitted(() => this.update().then(() => undefined)) },
      label,
    )
    this.place = element('div', {}, form, this.outcome, this.rows)
  }

  async update() {
    const { kind } = this
    const trail = this.#trail
    const query = { prefix: this.search.value, next: trail.at(-1)?.next ?? '', limit: '50' }
    /** @type {PageView & Record<string, View[]>} */
    const page = await ask(`api/v1/${kind}?${new URLSearchParams(query)}`)
    // Redraw only on change, so that a button is not replaced during a click.
    const state = JSON.stringify([trail, page])
    if (trail !== this.#trail || state === this.shown) return page
    this.shown = state
    const rows = (page[kind] ?? []).map(record => [untrusted(record.name), ...this.cells(record)])
    if (rows.length === 0 && trail.length > 0) this.#turnTo(trail.slice(0, -1))
    else if (rows.length === 0) this.rows.replaceChildren(element('p', {}, `No ${kind}.`))
    else
      this.rows.replaceChildren(this.#pager(page, rows.length), table(kind, ['name', ...this.headings], rows))
    return page
  }

  /** @param {PageStart[]} trail */
  #turnTo(trail) {
    this.#trail = trail
    void this.update()
  }

  /** @param {PageView} page @param {number} count The records on this page. */
  #pager({ next, total }, count) {
    const trail = this.#trail
    if (next === null && trail.length === 0) return ''
    const end = next === null ? total : (trail.at(-1)?.offset ?? 0) + count
    const back = button('Previous page', () => this.#turnTo(trail.slice(0, -1)))
    const forward = button('Next page', () => this.#turnTo([...trail, { next: next ?? '', offset: end }]))
    back.disabled = trail.length === 0
    forward.disabled = next === null
    const range = `${amount(end - count + 1)}–${amount(end)} of ${amount(total)} ${this.kind}`
    return element('p', { class: 'record-pages' }, back, forward, range)
  }

  /**
   * @param {'PUT' | 'PATCH' | 'DELETE'} method
   * @param {{ name: string, revision: number }} record The write fails unless the stored record has this revision.
   * @param {object} [fields]
   */
  async write(method, { name, revision }, fields) {
    const query = method === 'DELETE' ? `revision=${revision}` : ''
    /** @type {WrittenView} */
    const { secret, pending, references } = await ask(
      `api/v1/${this.kind}/${encodeURIComponent(name)}?${query}`,
      {
        method,
        ...(fields && { body: { ...fields, revision } }),
      },
    )
    this.outcome.replaceChildren(
      element('p', {}, method === 'DELETE' ? 'Deleted ' : 'Saved ', untrusted(name), '.'),
      ...(secret === undefined
        ? []
        : [element('p', {}, 'Copy its secret now. It is not shown again.'), element('pre', {}, secret)]),
      references === undefined
        ? ''
        : element('p', { class: 'warn' }, `The name is still referred to by: ${references.join('; ')}.`),
      pendingNotice(pending),
    )
    void this.update()
  }

  /** @param {View} record @param {string} question */
  deleteButton(record, question) {
    const remove = async () => {
      if (await confirmed(question, 'Delete', record.name)) await this.write('DELETE', record)
    }
    return button('Delete', () => void remove())
  }

  /**
   * Opens the editor. An existing record is patched, so it keeps the fields that the form lacks, such as its password or tokens.
   *
   * @param {View | undefined} original
   * @param {Child[]} fields
   * @param {(base: View | undefined) => object} read Returns the values of the fields.
   */
  edit(original, fields, read) {
    const name = nameInput(original?.name)
    openEditor({
      noun: this.kind.slice(0, -1),
      original,
      name,
      fields,
      save: base => this.write(base ? 'PATCH' : 'PUT', base ?? { name: name.value, revision: 0 }, read(base)),
      load: () => this.#load(name.value),
      versionOf: ({ revision }) => revision,
    })
  }

  /** @param {string} name @returns {Promise<View | undefined>} */
  async #load(name) {
    try {
      return await ask(`api/v1/${this.kind}/${encodeURIComponent(name)}`)
    } catch (error) {
      if (error instanceof Error && error.cause === 404) return undefined
      throw error
    }
  }
}
