// @ts-check

/** @typedef {Node | string | number | null | undefined} Child */

/**
 * Creates an element with attributes, listeners (`onclick` …) and children. Strings are never parsed as HTML.
 *
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} attributes
 * @param {(Child | Child[])[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function element(tag, attributes = {}, ...children) {
  const made = document.createElement(tag)
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === 'function') made.addEventListener(name.slice(2), value)
    else if (value !== undefined && value !== false)
      made.setAttribute(name, value === true ? '' : String(value))
  }
  for (const child of children.flat())
    if (child !== null && child !== undefined) made.append(typeof child === 'number' ? String(child) : child)
  return made
}

/** A button that does not submit its form. @param {string} text @param {() => void} onclick */
export function button(text, onclick) {
  return element('button', { type: 'button', onclick }, text)
}

/** A drop-down. @param {string[] | Record<string, string>} texts The values, or a text for each value. */
export function choices(texts) {
  const pairs = Array.isArray(texts) ? texts.map(text => [text, text]) : Object.entries(texts)
  const options = pairs.map(([value, text]) => element('option', { value }, text))
  return element('select', {}, options)
}

/**
 * Renders an untrusted name, such as a client id or topic, like `untrustedText`. Quotes one whose spaces would be hard to see, and
 * escapes other blanks.
 *
 * @param {string} name
 */
export function untrusted(name) {
  const seen = name.replace(/(?! )\p{Zs}/gu, escaped)
  return untrustedText(/^ | $| {2}|^".*"$/.test(seen) ? `"${seen}"` : seen)
}

/** @param {string} character */
function escaped(character) {
  return `\\u{${character.codePointAt(0)?.toString(16)}}`
}

/**
 * Renders untrusted text, such as a payload or an error: escapes invisible characters and isolates its text direction.
 *
 * @param {string} text
 * @param {boolean} hasLines Whether to keep newlines and tabs, for preformatted text.
 */
export function untrustedText(text, hasLines = false) {
  const seen = text.replace(/[\p{C}\p{Zl}\p{Zp}]/gu, character =>
    hasLines && /[\n\t]/.test(character) ? character : escaped(character),
  )
  return element('bdi', {}, seen === '' ? '(empty)' : seen)
}

/**
 * @param {string} caption
 * @param {readonly string[]} headings A leading `#` marks a numeric column.
 * @param {readonly Child[][]} rows
 */
export function table(caption, headings, rows) {
  const kind = (/** @type {string} */ heading) => (heading.startsWith('#') ? { class: 'n' } : {})
  const header = headings.map(heading =>
    element('th', { scope: 'col', ...kind(heading) }, heading.replace('#', '')),
  )
  /** @param {Child} content @param {number} column */
  const cell = (content, column) => {
    const heading = headings[column] ?? ''
    // A narrow screen shows the label in the cell instead of a header row.
    return element('td', { ...kind(heading), 'data-label': heading.replace('#', '') }, content)
  }
  const body = rows.map(row => element('tr', {}, row.map(cell)))
  return element(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': caption },
    element('table', {}, element('thead', {}, element('tr', {}, header)), element('tbody', {}, body)),
  )
}

/** @param {readonly (readonly [name: string, value: Child])[]} rows */
export function facts(rows) {
  return element(
    'dl',
    { class: 'facts' },
    rows.flatMap(([name, value]) => [element('dt', {}, name), element('dd', {}, value)]),
  )
}

/**
 * Renders a notice naming the nodes whose data is missing. Returns an empty string if there are none.
 *
 * @param {{ unresponsive?: readonly string[], outdated?: readonly string[] }} coverage
 * @param {string} consequence
 */
export function missingData({ unresponsive = [], outdated = [] }, consequence) {
  if (unresponsive.length + outdated.length === 0) return ''
  return element(
    'p',
    { class: 'missing' },
    unresponsive.length === 0 ? '' : `No response from ${unresponsive.join(', ')}. `,
    outdated.length === 0 ? '' : `An older version of Grapevine runs on ${outdated.join(', ')}. `,
    consequence,
  )
}

/** @param {string} clientId */
export function clientHash(clientId) {
  return `#/clients?${new URLSearchParams({ id: clientId })}`
}

/** @param {string} clientId */
export function clientLink(clientId) {
  return element('a', { href: clientHash(clientId) }, untrusted(clientId))
}

/** @param {string} name */
export function connectorLink(name) {
  return element('a', { href: `#/connectors?${new URLSearchParams({ id: name })}` }, `connector ${name}`)
}

/** @param {number} count @param {string} noun */
export function counted(count, noun) {
  return `${amount(count)} ${noun}${count === 1 ? '' : 's'}`
}

/** @param {number} bytes */
export function size(bytes) {
  const power = [3, 2, 1].find(each => bytes >= 1024 ** each) ?? 0
  return `${amount(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB'][power] ?? ''}`
}

/** @param {number} ms */
export function duration(ms) {
  const seconds = Math.max(0, Math.round(ms / 1000))
  if (seconds < 120) return `${seconds} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`
}

/** @param {number} value */
export function amount(value) {
  if (!Number.isFinite(value)) return '–'
  return new Intl.NumberFormat('en', { maximumFractionDigits: value < 10 ? 1 : 0 }).format(value)
}

/** @param {number} atMs Milliseconds since the Unix epoch. */
export function moment(atMs) {
  const at = new Date(atMs)
  return element('time', { datetime: at.toISOString(), title: at.toISOString() }, at.toLocaleString())
}

/**
 * Returns a submit handler that calls `act` instead of navigating.
 *
 * @param {() => Promise<void>} act
 */
export function submitted(act) {
  return (/** @type {Event} */ event) => {
    event.preventDefault()
    void act()
  }
}

/**
 * Shows a confirmation dialog. Resolves with true if the user confirms.
 *
 * @param {string} question
 * @param {string} yes
 * @param {string} [whom] The client id, topic or queue that the question is about; rendered as untrusted text.
 * @returns {Promise<boolean>}
 */
export function confirmed(question, yes, whom) {
  const dialog = element(
    'dialog',
    { 'aria-label': question },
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
