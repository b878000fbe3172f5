// @ts-check
/** @import { PageView, WrittenView } from '../../schemas/admin/directory.ts' */
/** @import { Child } from './dom.js' */
import { button, confirmed } from './actions.js'
import { pager, param, paramInput, params, setParams } from './address.js'
import { ask, statusOf } from './api.js'
import { amount, element, table, untrusted } from './dom.js'
import { nameInput, openEditor, pendingNotice } from './editor.js'
import { LiveView } from './live-view.js'
import { showSecret } from './secret-dialog.js'

/**
 * A searchable table of one kind of directory record, with the requests that change them.
 *
 * @template {{ name: string, revision: number }} View
 */
export class RecordList {
  /** Whether the node uses the directory; true until it has responded. */
  isEnabled = true
  #rows = new LiveView(round => this.#render(round))
  /** The parameter that has a value for each earlier page: the number of records up to its end, and the cursor of the next page. */
  #trailName

  /**
   * @param {string} kind
   * @param {string[]} headings Of the columns after the name.
   * @param {(record: View) => Child[]} cells
   */
  constructor(kind, headings, cells) {
    this.kind = kind
    this.headings = headings
    this.cells = cells
    this.#trailName = `${kind}After`
    const search = paramInput(kind)
    search.oninput = () => setParams({ [kind]: search.value, [this.#trailName]: [] }, 'replaceState')
    this.outcome = element('div', { role: 'status' })
    const label = element('label', { class: 'grow' }, `Find ${kind} by prefix`, search)
    this.place = element('div', {}, element('div', { class: 'line' }, label), this.outcome, this.#rows.place)
  }

  update() {
    return this.#rows.update()
  }

  /** @param {AbortSignal} round */
  async #render(round) {
    const { kind } = this
    const trail = params().getAll(this.#trailName)
    const [offset = '0', cursor = ''] = trail.at(-1)?.split(/:(.*)/s) ?? []
    const prefix = param(kind)
    /** @type {PageView & Record<string, View[]>} */
    const page = await ask(`api/v1/${kind}?${new URLSearchParams({ prefix, next: cursor, limit: '50' })}`)
    const { next, total } = page
    this.isEnabled = page.enabled
    const rows = (page[kind] ?? []).map(record => [untrusted(record.name), ...this.cells(record)])
    const previous = trail.length > 0 && { [this.#trailName]: trail.slice(0, -1) }
    if (rows.length === 0 && previous) {
      if (!round.aborted) void setParams(previous, 'replaceState')
      return ''
    }
    if (rows.length === 0) return element('p', {}, prefix === '' ? `No ${kind}.` : `No ${kind} match.`)
    const end = next === null ? total : Number(offset) + rows.length
    const range = `${amount(end - rows.length + 1)}–${amount(end)} of ${amount(total)} ${kind}`
    return [
      previous || next
        ? pager(range, previous, next !== null && { [this.#trailName]: [...trail, `${end}:${next}`] })
        : '',
      table(kind, ['name', ...this.headings], rows),
    ]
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
      references === undefined
        ? ''
        : element('p', { class: 'warn' }, `The name is still referred to by: ${references.join('; ')}.`),
      pendingNotice(pending),
    )
    if (references !== undefined || pending.length > 0) this.outcome.scrollIntoView({ block: 'nearest' })
    if (secret !== undefined) showSecret(name, secret)
  }

  /** @param {View} record @param {string} question */
  deleteButton(record, question) {
    const remove = async () => {
      if (await confirmed(question, 'Delete', record.name)) await this.write('DELETE', record)
    }
    return button('Delete', remove)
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
      if (statusOf(error) === 404) return undefined
      throw error
    }
  }
}
