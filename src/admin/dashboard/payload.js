// @ts-check
/** @import { PayloadView } from '../../schemas/admin/common-schemas.ts' */
import { element, size, untrustedText } from './dom.js'

/** @typedef {'Text' | 'JSON' | 'Hex'} Format */

const SHOWN_BYTES_MAX = 16_384
const PREVIEW_CHARACTERS = 80
const PREVIEW_HEX_BYTES = 12
const INDENT_MAX = 20
/** Control characters other than tabs and line breaks mark a payload as binary, even if it is valid UTF-8. */
const CONTROL = /[^\P{Cc}\t\n\r]/u

/** Shows a payload as text, JSON or hex. The format is detected from each payload until the user chooses one. */
export class PayloadViewer {
  place = element('div', { class: 'payload' })
  #text = element('pre', { tabindex: 0, 'aria-label': 'Payload' })
  #note = element('p', { class: 'faint' })
  #buttons = /** @type {const} */ (['Text', 'JSON', 'Hex']).map(format =>
    element('button', { type: 'button', onclick: () => this.#draw((this.#chosen = format)) }, format),
  )
  #formats = element(
    'div',
    { class: 'formats', role: 'group', 'aria-label': 'Payload format' },
    this.#buttons,
  )
  /** @type {Format | undefined} */
  #chosen
  /** @type {Uint8Array} */
  #head = new Uint8Array()
  #bytes = 0

  /** @param {PayloadView} message */
  show(message) {
    this.place.dataset['content'] = contentKey(message)
    if (message.payload === null) {
      this.place.replaceChildren(element('p', { class: 'faint' }, 'Payloads require an operator token.'))
      return this.place
    }
    this.#head = bytesOf(message)
    this.#bytes = message.bytes
    this.#draw(
      this.#chosen ?? (isBinary(message) ? 'Hex' : /^\s*[[{]/.test(message.payload) ? 'JSON' : 'Text'),
    )
    if (!this.place.contains(this.#text)) this.place.replaceChildren(this.#formats, this.#text, this.#note)
    return this.place
  }

  resetFormat() {
    this.#chosen = undefined
  }

  /** @param {Format} format */
  #draw(format) {
    const isWhole = this.#head.length === this.#bytes
    const text = new TextDecoder('utf-8', { ignoreBOM: true }).decode(this.#head)
    const json = format === 'JSON' && isWhole ? indented(text) : undefined
    const shown = format === 'Hex' ? hexDump(this.#head) : (json ?? text)
    const content = untrustedText(shown, true)
    // Replacing unchanged text would clear the user's selection.
    if (content.textContent !== this.#text.textContent) this.#text.replaceChildren(content)
    this.#text.classList.toggle('hex', format === 'Hex')
    for (const each of this.#buttons) each.setAttribute('aria-pressed', String(each.textContent === format))
    if (!isWhole)
      this.#note.textContent = `Showing the first ${size(this.#head.length)} of ${size(this.#bytes)}.`
    else
      this.#note.textContent =
        format === 'JSON' && json === undefined ? 'This payload is not valid JSON.' : ''
  }
}

/** Renders a payload's preview, which expands to a viewer. @param {PayloadView} message */
export function payloadCell(message) {
  if (message.payload === null) return element('span', { class: 'faint' }, 'requires an operator token')
  const cell = element(
    'details',
    { 'data-content': contentKey(message) },
    element('summary', { class: 'value' }, untrustedText(preview(message))),
  )
  cell.addEventListener('toggle', () => cell.append(new PayloadViewer().show(message)), { once: true })
  return cell
}

/** Returns the start of a payload for a single line, or its size if the payload is not available. @param {PayloadView} message */
export function preview(message) {
  const { payload, bytes } = message
  if (payload === null || (payload === '' && bytes > 0)) return size(bytes)
  const head = bytesOf(message)
  if (isBinary(message))
    return hex(head.subarray(0, PREVIEW_HEX_BYTES)) + (bytes > PREVIEW_HEX_BYTES ? ' …' : '')
  const isWhole = head.length === bytes && payload.length <= PREVIEW_CHARACTERS
  return payload.slice(0, PREVIEW_CHARACTERS).replace(/\s+/g, ' ') + (isWhole ? '' : '…')
}

/** Tells `redraw` whether the shown part of a payload has changed. @param {PayloadView} message */
function contentKey({ payload, encoding, bytes }) {
  return `${encoding} ${bytes} ${payload?.slice(0, 2 * SHOWN_BYTES_MAX) ?? ''}`
}

/** @param {PayloadView} message */
function isBinary({ payload, encoding }) {
  return encoding === 'base64' || CONTROL.test(payload ?? '')
}

/** @param {PayloadView} message */
function bytesOf({ payload, encoding }) {
  // Two characters per shown byte are enough in either encoding. The cut is at a multiple of four, so base64 stays valid.
  const start = (payload ?? '').slice(0, 2 * SHOWN_BYTES_MAX)
  const bytes =
    encoding === 'text' ? new TextEncoder().encode(start) : Uint8Array.from(atob(start), c => c.charCodeAt(0))
  return bytes.subarray(0, SHOWN_BYTES_MAX)
}

/** @param {Uint8Array} bytes */
function hex(bytes) {
  return Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join(' ')
}

/** Formats eight bytes per line, so that the dump fits a phone screen. @param {Uint8Array} bytes */
function hexDump(bytes) {
  return Array.from({ length: Math.ceil(bytes.length / 8) }, (_, line) => {
    const row = bytes.subarray(8 * line, 8 * line + 8)
    const letters = String.fromCharCode(...row).replace(/[^ -~]/g, '.')
    return `${(8 * line).toString(16).padStart(4, '0')}  ${hex(row).padEnd(23)}  ${letters}`
  }).join('\n')
}

/**
 * Indents JSON token by token, because stringifying the parsed value would round large numbers. Returns undefined for invalid JSON.
 *
 * @param {string} text
 */
function indented(text) {
  try {
    JSON.parse(text)
  } catch {
    return undefined
  }
  let depth = 0
  const newLine = () => `\n${'  '.repeat(Math.min(depth, INDENT_MAX))}`
  return text.replace(/"(?:[^"\\]|\\.)*"|\[\s*\]|\{\s*\}|[[\]{},:]|\s+/g, token => {
    if (token === '[' || token === '{') {
      depth++
      return token + newLine()
    }
    if (token === ']' || token === '}') {
      depth--
      return newLine() + token
    }
    return token === ',' ? token + newLine() : token === ':' ? ': ' : token.trim()
  })
}
