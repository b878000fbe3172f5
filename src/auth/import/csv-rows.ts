/** Yields the non-empty rows of CSV text with LF line endings. The delimiter is the first comma, semicolon or tab in the text. */
export function* csvRows(text: string): Generator<{ readonly line: number; readonly cells: string[] }> {
  const delimiter = /[,;\t]/.exec(text)?.[0] ?? ','
  const cell = new RegExp(
    `(?:"([^"]*(?:""[^"]*)*)"|([^"\\n${delimiter}][^\\n${delimiter}]*|))(${delimiter}|\\n|$)`,
    'y',
  )
  for (let line = 1; cell.lastIndex < text.length;) {
    const cells: string[] = []
    for (let end: string | undefined = delimiter; end === delimiter;) {
      const match = cell.exec(text)
      if (match === null)
        throw new Error(`line ${line}: a quoted field is not closed, or is followed by other text`)
      cells.push(match[1]?.replaceAll('""', '"') ?? match[2] ?? '')
      end = match[3]
    }
    const contents = cells.join('')
    if (contents.trim() !== '') yield { line, cells }
    line += contents.split('\n').length
  }
}
