// @ts-check
/** @import { Child } from './dom.js' */
import { button, submitted } from './actions.js'
import { statusOf } from './api.js'
import { element, errorNotice } from './dom.js'
import { jsonBlock } from './json-text.js'

/**
 * @template Stored
 * @typedef {object} Editing
 * @property {string} noun
 * @property {Stored | undefined} original Undefined for a new record.
 * @property {HTMLInputElement} name See `nameInput`.
 * @property {Child[]} fields
 * @property {(base: Stored | undefined) => Promise<void>} save Must fail with HTTP 404 or 409 unless `base` is the stored record.
 * @property {() => Promise<Stored | undefined>} load Reads the record that is stored under the name now.
 * @property {(record: Stored) => unknown} versionOf Returns a value that changes with each edit.
 * @property {Child} [footer] Shown below the form.
 */

/**
 * Edits a record in a dialog, which is outside the page, so that neither polling nor navigation affects the draft. If saving fails, the
 * dialog stays open. After a conflict it shows the stored record, and offers to overwrite exactly that version.
 *
 * @template Stored
 * @param {Editing<Stored>} editing
 */
export function openEditor({ noun, original, name, fields, save, load, versionOf, footer }) {
  // A button can be clicked again while its record is loading.
  if (document.querySelector('dialog.editor[open]') !== null) return
  const title = original === undefined ? `New ${noun}` : `Edit the ${noun}`
  const outcome = element('div', { role: 'alert' })
  const controls = element(
    'fieldset',
    { class: 'fields' },
    element('label', {}, 'Name', name),
    fields,
    outcome,
    element(
      'div',
      { class: 'buttons' },
      element('button', { class: 'primary' }, 'Save'),
      button('Cancel', () => dialog.close()),
    ),
  )
  /** @type {HTMLDialogElement} */
  const dialog = element(
    'dialog',
    { class: 'editor', 'aria-label': title },
    element('h2', {}, title),
    element('form', { onsubmit: submitted(() => saveOver(original)) }, controls),
    footer,
  )

  /** @param {Stored | undefined} base */
  async function saveOver(base) {
    const focused = document.activeElement
    controls.disabled = true
    outcome.replaceChildren('Saving…')
    try {
      await save(base)
      dialog.close()
    } catch (error) {
      const mayConflict = statusOf(error) === 404 || statusOf(error) === 409
      const stored = mayConflict ? await load().catch(() => base) : base
      const isUnchanged = (stored && versionOf(stored)) === (base && versionOf(base))
      outcome.replaceChildren(isUnchanged ? errorNotice(error) : conflictNotice(stored))
      outcome.scrollIntoView({ block: 'nearest' })
    }
    controls.disabled = false
    if (dialog.open && focused instanceof HTMLElement) focused.focus({ preventScroll: true })
  }

  /** @param {Stored | undefined} stored */
  function conflictNotice(stored) {
    const cause =
      original === undefined && stored !== undefined
        ? `a ${noun} of this name already exists`
        : `this ${noun} was ${stored === undefined ? 'deleted' : 'changed'} while you were editing`
    const overwrite = async () => {
      if (name.form?.reportValidity() === true) await saveOver(stored)
    }
    return element(
      'div',
      { class: 'conflict' },
      element('p', {}, `Not saved: ${cause}. Your draft is above.`),
      stored === undefined ? [] : [element('p', { class: 'faint' }, 'Stored version'), jsonBlock(stored)],
      button(stored === undefined ? 'Create it again' : 'Overwrite with my draft', overwrite),
    )
  }

  // The offer to overwrite applies only to the name that conflicted.
  name.addEventListener('input', () => outcome.replaceChildren())
  // Neither Escape nor a reload may discard a draft unasked.
  controls.addEventListener('input', () => {
    dialog.setAttribute('closedby', 'none')
    dialog.toggleAttribute('data-unsaved', true)
  })
  dialog.addEventListener('close', () => dialog.remove())
  document.body.append(dialog)
  dialog.showModal()
}

/** @param {string | undefined} name Undefined for a new record. */
export function nameInput(name) {
  return element('input', { required: true, autocomplete: 'off', value: name, readonly: name !== undefined })
}

/** @param {readonly string[]} pending The members that have not confirmed a change. */
export function pendingNotice(pending) {
  return pending.length === 0
    ? ''
    : element('p', { class: 'warn' }, `Not yet in effect on ${pending.join(', ')}.`)
}
