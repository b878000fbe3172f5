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
    if (typeof value === 'function') Object.assign(made, { [name]: value })
    else if (value !== undefined && value !== false)
      made.setAttribute(name, value === true ? '' : String(value))
  }
  for (const child of children.flat())
    if (child !== null && child !== undefined) made.append(typeof child === 'number' ? String(child) : child)
  return made
}

/** Returns an element of index.html. @param {string} id */
export function part(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id))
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
  // With a key, `redraw` does not turn a focused button into that of another row.
  for (const row of body) row.dataset['key'] = row.firstChild?.textContent ?? ''
  return element(
    'div',
    { class: 'scroll', tabindex: 0, role: 'region', 'aria-label': caption, 'data-key': caption },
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
 * @param {{ unresponsive?: readonly string[] | undefined, outdated?: readonly string[] | undefined }} coverage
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

/**
 * Is shown in place of an item that the address names but that does not exist. @param {string} noun @param {string} name Empty if nothing
 * is selected.
 */
export function missingItem(noun, name) {
  return name === '' ? '' : element('p', {}, `There is no ${noun} `, untrusted(name), '.')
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

/** Includes the date, unless it is today. @param {number} atMs */
export function timeOfDay(atMs) {
  const at = new Date(atMs)
  return at.toDateString() === new Date().toDateString() ? at.toLocaleTimeString() : at.toLocaleString()
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error)
}

/** @param {unknown} error */
export function errorNotice(error) {
  return element('p', { class: 'bad' }, untrustedText(messageOf(error), true))
}
