import { CsvError, parse } from 'csv-parse/sync'

interface Row {
  /** The line on which the row begins. */
  readonly line: number
  readonly cells: string[]
}

/**
 * Returns the non-empty rows of CSV text. The delimiter is the first comma, semicolon or tab in the text. Spaces around a field are
 * removed, unless they are inside its quotes.
 */
export function csvRows(text: string): Row[] {
  const rows: Row[] = []
  let line = 1
  try {
    // Excel's hint for the delimiter becomes an empty row.
    parse(text.replace(/^sep=.(?=\n)/i, ''), {
      delimiter: /[,;\t]/.exec(text)?.[0] ?? ',',
      trim: true,
      relax_column_count: true,
      // A password may contain a quote.
      relax_quotes: true,
      on_record: (cells, { lines }) => {
        if (cells.some(cell => cell.trim() !== '')) rows.push({ line, cells })
        line = lines + 1
        return undefined
      },
    })
  } catch (error) {
    if (!(error instanceof CsvError)) throw error
    throw new Error(`line ${line}: a quoted field is not closed, or is followed by other text`, {
      cause: error,
    })
  }
  return rows
}
