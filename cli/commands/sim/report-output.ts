import { writeFile } from 'node:fs/promises'
import type { Report } from '../../../bench/document/report.ts'
import { say } from '../../errors.ts'
import { TEXT } from '../../common-options.ts'
import { print } from '../../io.ts'

export interface ReportArguments {
  readonly json: boolean
  readonly html: string | undefined
}

export const reportOptions = {
  json: { type: 'boolean', default: false, describe: 'print one JSON document instead of the tables' },
  html: { ...TEXT, describe: 'write the report with plots to this self-contained HTML file' },
} as const

/** Prints the tables or the JSON document on stdout, and writes the HTML page if requested. */
export async function writeReport(
  { json, html }: ReportArguments,
  report: Report,
  document: object,
): Promise<void> {
  if (html !== undefined) {
    const { reportPage } = await import('../../../bench/document/report-page.ts')
    await writeFile(html, reportPage(report))
  }
  if (json) print(JSON.stringify(document, undefined, 2))
  else {
    const { reportText } = await import('../../../bench/document/report-text.ts')
    print(reportText(report))
  }
  if (html !== undefined) say(`the report with plots is in ${html}`)
}
