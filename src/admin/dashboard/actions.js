// @ts-check
/** Buttons, forms and confirmations. An action runs once at a time, shows its error at its control, and refreshes the page. */
import { element, messageOf, part, untrusted, untrustedText } from './dom.js'
import { refresh } from './refresh.js'

/** A button that does not submit its form. @param {string} text @param {() => unknown} act Returns the promise of its work. */
export function button(text, act) {
  const onclick = (/** @type {Event} */ event) => run(/** @type {HTMLElement} */ (event.currentTarget), act)
  return element('button', { type: 'button', onclick }, text)
}

/** Returns a submit handler that calls `act` instead of navigating. @param {() => unknown} act Returns the promise of its work. */
export function submitted(act) {
  return (/** @type {Event} */ event) => {
    event.preventDefault()
    const { submitter, currentTarget } = /** @type {SubmitEvent} */ (event)
    void run(submitter ?? /** @type {HTMLElement} */ (currentTarget), act)
  }
}

/** @param {HTMLElement} control @param {() => unknown} act */
async function run(control, act) {
  if (control.ariaBusy === 'true') return
  // Unlike `disabled`, this keeps the focus on the control.
  control.ariaBusy = 'true'
  hideError()
  try {
    await act()
  } catch (error) {
    showError(control, messageOf(error))
  }
  control.ariaBusy = null
  void refresh()
}

/** @param {HTMLElement} control @param {string} message */
function showError(control, message) {
  const text = control.isConnected ? message : `"${control.textContent}" has failed: ${message}`
  control.scrollIntoView({ block: 'nearest' })
  hideError()
  part('refusal').replaceChildren(untrustedText(text, true))
  part('refusal').showPopover({ source: control })
}

export function hideError() {
  part('refusal').togglePopover(false)
}

/** Makes a double click or a held Enter key act once, even if the first action has already ended. */
export function ignoreRepeatedInput() {
  /** @param {Event} event @param {string} controls */
  const ignoreOn = (event, controls) => {
    if (!(event.target instanceof Element && event.target.matches(controls))) return
    event.preventDefault()
    event.stopPropagation()
  }
  const onClick = (/** @type {MouseEvent} */ event) => {
    if (event.detail > 1) ignoreOn(event, 'button:not(.pager *, .tree *)')
  }
  const onKey = (/** @type {KeyboardEvent} */ event) => {
    if (event.repeat && event.key === 'Enter') ignoreOn(event, 'button, input')
  }
  addEventListener('click', onClick, { capture: true })
  addEventListener('keydown', onKey, { capture: true })
}

/**
 * Shows a confirmation dialog. Resolves with true if the user confirms. The page is refreshed in the meantime, so the caller must fix
 * everything that the question names before asking it.
 *
 * @param {string} question
 * @param {string} yes
 * @param {string} [whom] The client id, topic or queue that the question is about; rendered as untrusted text.
 * @returns {Promise<boolean>}
 */
export function confirmed(question, yes, whom) {
  const dialog = element(
    'dialog',
    { class: 'confirmation', 'aria-label': question },
    element(
      'form',
      { method: 'dialog' },
      element('p', {}, question),
      whom === undefined ? '' : element('p', {}, untrusted(whom)),
      element('button', { value: 'yes' }, yes),
      ' ',
      element('button', { value: 'no', autofocus: true }, 'Cancel'),
    ),
  )
  document.body.append(dialog)
  dialog.showModal()
  return new Promise(resolve => {
    dialog.addEventListener('close', () => {
      dialog.remove()
      resolve(dialog.returnValue === 'yes')
    })
  })
}

export function cancelConfirmations() {
  for (const dialog of document.querySelectorAll('dialog'))
    if (dialog.classList.contains('confirmation')) dialog.close()
}
