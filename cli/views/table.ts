/** Formats rows as lines with aligned columns, two spaces apart. */
export function table(rows: readonly (readonly string[])[]): string[] {
  const shown = rows.map(row => row.map(printable))
  const widths: number[] = []
  for (const row of shown)
    row.forEach((cell, column) => (widths[column] = Math.max(widths[column] ?? 0, cell.length)))
  return shown.map(row =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  )
}

/** For each heading, the function that returns its cell. `false` leaves the column out. */
export type Columns<Item> = Readonly<Record<string, ((item: Item) => string | number) | false>>

/** Like `table`, with a row of headings and then one row per item. */
export function itemTable<Item>(items: readonly Item[], columns: Columns<Item>): string[] {
  const headings = Object.keys(columns).filter(heading => columns[heading] !== false)
  const cells = Object.values(columns).filter(cell => cell !== false)
  return table([headings, ...items.map(item => cells.map(cell => String(cell(item))))])
}

/** Shows one item, with a row for each column: the heading in lower case, and the cell. */
export function itemDetails<Item>(item: Item, columns: Columns<Item>): string[] {
  return table(
    Object.entries(columns).flatMap(([heading, cell]) =>
      cell ? [[heading.toLowerCase(), String(cell(item))]] : [],
    ),
  )
}

/** Like `table`, indented by two spaces. */
export function indentedTable(rows: readonly (readonly string[])[]): string[] {
  return table(rows.map(([first = '', ...rest]) => [`  ${first}`, ...rest]))
}

/** Returns a node's id, followed by `*` if it is the responding node. */
export function markedNodeId({ nodeId, self }: { readonly nodeId: string; readonly self: boolean }): string {
  return self ? `${nodeId} *` : nodeId
}

/** Escapes control and bidirectional characters, so that client-supplied text is safe to print on a terminal. */
export function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu, escaped)
}

/** Like `printable`, for a client id, user name, topic or filter. Quotes one whose spaces would be invisible, and escapes other blanks. */
export function printableName(name: string): string {
  const shown = printable(name).replace(/(?! )\p{Zs}/gu, escaped)
  return /^ | $| {2}|^".*"$/.test(shown) ? `"${shown}"` : shown
}

function escaped(character: string): string {
  return `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`
}

export function mebibytes(bytes: number): string {
  return `${(bytes / 2 ** 20).toFixed(1)} MiB`
}
