// @ts-check
import { button } from './actions.js'
import { element, untrusted } from './dom.js'

/**
 * Shows a generated secret until the user dismisses it. The dialog is outside the page, so Back does not remove it. @param {string} name
 * @param {string} secret
 */
export function showSecret(name, secret) {
  const text = element('input', { readonly: true, class: 'value', value: secret, autofocus: true })
  /** @type {HTMLDialogElement} */
  const dialog = element(
    'dialog',
    { class: 'editor', closedby: 'none', 'data-unsaved': true, 'aria-label': 'New secret' },
    element('h2', {}, 'The secret of ', untrusted(name)),
    element('label', {}, 'Copy this secret now. It is not shown again.', text),
    element(
      'p',
      {},
      button('I have copied it', () => dialog.close()),
    ),
  )
  dialog.addEventListener('close', () => dialog.remove())
  document.body.append(dialog)
  dialog.showModal()
  text.select()
}
