/**
 * Yields the non-empty rows of CSV text with LF line endings. The delimiter is the first comma, semicolon or tab in the text. Spaces around
 * a field are removed, unless they are inside its quotes.
 */
export function* csvRows(text: string): Generator<{ readonly line: number; readonly cells: string[] }> {
  const delimiter = /[,;\t]/.exec(text)?.[0] ?? ','
  const space = `[^\\S\\n${delimiter}]*`
  const cell = new RegExp(
    `${space}(?:"([^"]*(?:""[^"]*)*)"${space}|([^"\\s${delimiter}][^\\n${delimiter}]*|))(${delimiter}|\\n|$)`,
    'y',
  )
  // Excel's hint for the delimiter.
  cell.lastIndex = /^sep=.(?=\n)/i.exec(text)?.[0].length ?? 0
  for (let line = 1; cell.lastIndex < text.length;) {
    const cells: string[] = []
    for (let end: string | undefined = delimiter; end === delimiter;) {
      const match = cell.exec(text)
      if (match === null)
        throw new Error(`line ${line}: a quoted field is not closed, or is followed by other text`)
      cells.push(match[1]?.replaceAll('""', '"') ?? match[2]?.trimEnd() ?? '')
      end = match[3]
    }
    const contents = cells.join('')
    if (contents.trim() !== '') yield { line, cells }
    line += contents.split('\n').length
  }
}
