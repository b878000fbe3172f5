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

/** Like `table`, indented by two spaces. */
export function indentedTable(rows: readonly (readonly string[])[]): string[] {
  return table(rows.map(([first = '', ...rest]) => [`  ${first}`, ...rest]))
}

/** Returns a node's id, followed by `*` if it is the responding node. */
export function markedNodeId({ nodeId, self }: { readonly nodeId: string; readonly self: boolean }): string {
  return self ? `${nodeId} *` : nodeId
}

/** Returns a node's admin URL. If it listens on all interfaces and advertises one host, the URL has that host. */
export function adminUrlText(node: {
  readonly adminUrl: string
  readonly adminUrls?: readonly string[] | undefined
}): string {
  const [advertised = node.adminUrl, ...others] = node.adminUrls ?? []
  return (others.length === 0 ? advertised : node.adminUrl) || '-'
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
