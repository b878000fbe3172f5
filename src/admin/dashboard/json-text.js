// @ts-check
import { choices, element, untrustedText } from './dom.js'

const INLINE_LENGTH_MAX = 60
const STRING_OR_NUMBER = /"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g

/** @param {unknown} value */
export function jsonBlock(value) {
  return element('pre', { tabindex: 0 }, untrustedText(formatted(value), true))
}

/** A text area for a JSON value. Editing the whole value as text keeps the keys that the dashboard does not know. */
export class JsonField {
  #text

  /** @param {string} label @param {unknown} value @param {number} rows */
  constructor(label, value, rows) {
    this.#text = element('textarea', { class: 'value', rows, spellcheck: 'false' })
    this.#text.value = formatted(value)
    this.place = element('label', {}, label, this.#text)
  }

  /**
   * Returns a menu that fills the field with an example, of which the field must have the first. Edits to each example are kept.
   *
   * @param {string} label
   * @param {Record<string, object>} examples
   */
  exampleMenu(label, examples) {
    const drafts = new Map(Object.entries(examples).map(([name, value]) => [name, formatted(value)]))
    const menu = choices(Object.keys(examples))
    this.#text.addEventListener('input', () => drafts.set(menu.value, this.#text.value))
    menu.addEventListener('change', () => (this.#text.value = drafts.get(menu.value) ?? ''))
    return element('label', {}, label, menu)
  }

  /** Returns undefined if the field is empty. Throws if the text is not JSON, or has a large number that would lose digits. */
  read() {
    const text = this.#text.value
    const value = text.trim() === '' ? undefined : parsed(text)
    const rounded = text.match(STRING_OR_NUMBER)?.find(isRounded)
    if (rounded === undefined) return value
    throw new Error(
      `The number ${rounded} would be rounded to ${Number(rounded)}. To keep all digits, use it in a condition, or in a template such as "\${${rounded}}".`,
    )
  }

  /** Reads the definition of a rule or connector. @param {string} name */
  readNamed(name) {
    const value = this.read()
    if (typeof value !== 'object' || value === null || Array.isArray(value))
      throw new Error('The definition must be a JSON object.')
    if ('name' in value && value.name !== name)
      throw new Error('The definition has another name. Remove its "name" key.')
    return { name, ...value }
  }
}

/** @param {string} text @returns {unknown} */
function parsed(text) {
  try {
    return JSON.parse(text)
  } catch (error) {
    throw new Error(`The text is not valid JSON. ${String(error)}`, { cause: error })
  }
}

/** @param {string} token A JSON string or number. */
function isRounded(token) {
  const digits = (/** @type {string} */ number) => number.replace(/e.*|\D/gi, '').replace(/^0+|0+$/g, '')
  return Math.abs(Number(token)) > Number.MAX_SAFE_INTEGER && digits(token) !== digits(String(Number(token)))
}

/** Indents JSON, but keeps short inner lists and objects on one line. @param {unknown} value @returns {string} */
function formatted(value, indent = '') {
  const inline = JSON.stringify(value, null, 1).replace(/\n */g, ' ')
  const isShort = inline.length <= (indent === '' ? '{}'.length : INLINE_LENGTH_MAX)
  if (typeof value !== 'object' || value === null || isShort) return inline
  const inner = `${indent}  `
  const lines = Object.entries(value)
    .filter(([, item]) => item !== undefined)
    .map(
      ([key, item]) =>
        inner + (Array.isArray(value) ? '' : `${JSON.stringify(key)}: `) + formatted(item, inner),
    )
  return `${inline.charAt(0)}\n${lines.join(',\n')}\n${indent}${inline.slice(-1)}`
}
