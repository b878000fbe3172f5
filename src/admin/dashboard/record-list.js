// @ts-check
/** @import { PageView, WrittenView } from '../../schemas/admin/directory.ts' */
/** @import { Child } from './dom.js' */
import { ask } from './api.js'
import { operatorControls } from './caller.js'
import { amount, button, confirmed, element, submitted, table, untrusted } from './dom.js'

/**
 * A searchable table of one kind of directory record, with the requests that change them.
 *
 * @template {{ name: string }} View
 */
export class RecordList {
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
    this.search = element('input', { type: 'search', oninput: () => void this.update() })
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
    const prefix = this.search.value
    /** @type {PageView & Record<string, View[]>} */
    const page = await ask(`api/v1/${kind}?${new URLSearchParams({ prefix, limit: '50' })}`)
    // Redraw only on change, so that a button is not replaced during a click.
    if (prefix !== this.search.value || JSON.stringify(page) === this.shown) return page
    this.shown = JSON.stringify(page)
    const rows = (page[kind] ?? []).map(record => [untrusted(record.name), ...this.cells(record)])
    this.rows.replaceChildren(
      rows.length === 0 ? element('p', {}, `No ${kind}.`) : table(kind, ['name', ...this.headings], rows),
      page.next === null
        ? ''
        : element('p', {}, `The first ${rows.length} of ${amount(page.total)} ${kind}.`),
    )
    return page
  }

  /** @param {'PUT' | 'PATCH' | 'DELETE'} method @param {string} name @param {object} [body] */
  async write(method, name, body) {
    /** @type {WrittenView} */
    const { secret, pending, references } = await ask(`api/v1/${this.kind}/${encodeURIComponent(name)}`, {
      method,
      ...(body && { body }),
    })
    this.outcome.replaceChildren(
      element('p', {}, method === 'DELETE' ? 'Deleted ' : 'Saved ', untrusted(name), '.'),
      ...(secret === undefined
        ? []
        : [element('p', {}, 'Copy its secret now. It is not shown again.'), element('pre', {}, secret)]),
      references === undefined
        ? ''
        : element('p', { class: 'warn' }, `The name is still referred to by: ${references.join('; ')}.`),
      pending.length === 0
        ? ''
        : element('p', { class: 'warn' }, `Not yet in effect on ${pending.join(', ')}.`),
    )
    await this.update()
  }

  /** @param {string} name @param {string} question */
  deleteButton(name, question) {
    const remove = async () => {
      if (await confirmed(question, 'Delete', name)) await this.write('DELETE', name)
    }
    return button('Delete', () => void remove())
  }
}

/**
 * Shows a form in a dialog, which stays open and shows the error if `save` fails.
 *
 * @param {string} title
 * @param {HTMLElement[]} fields
 * @param {() => Promise<void>} save
 */
export function editDialog(title, fields, save) {
  const fault = element('p', { class: 'bad', role: 'alert' })
  const onsubmit = submitted(async () => {
    try {
      await save()
      dialog.close()
    } catch (error) {
      fault.textContent = error instanceof Error ? error.message : String(error)
    }
  })
  const buttons = operatorControls(
    element('button', {}, 'Save'),
    ' ',
    button('Cancel', () => dialog.close()),
  )
  const dialog = element(
    'dialog',
    { 'aria-label': title },
    element(
      'form',
      { onsubmit },
      element('h2', {}, title),
      fields.map(field => element('p', {}, field)),
      fault,
      buttons,
    ),
  )
  dialog.addEventListener('close', () => dialog.remove())
  document.body.append(dialog)
  dialog.showModal()
}
