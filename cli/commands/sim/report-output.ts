import { existsSync } from 'node:fs'
import { access, constants, stat, writeFile } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import type { InferredOptionTypes } from 'yargs'
import { errorMessage } from '../../../core/errors.ts'
import type { Report } from '../../../bench/document/report.ts'
import { say } from '../../errors.ts'
import { TEXT, toggle } from '../../define-command.ts'
import { printResult } from '../../io.ts'

export const reportOptions = {
  json: toggle('print one JSON document instead of the tables'),
  html: { ...TEXT, describe: 'write the report with plots to this self-contained HTML file' },
} as const

/** Prints the tables or the JSON document on stdout, and writes the HTML page if requested. */
export async function writeReport(
  { json, html }: InferredOptionTypes<typeof reportOptions>,
  report: Report,
  document: object,
): Promise<void> {
  const { reportText } = await import('../../../bench/document/report-text.ts')
  printResult({ json }, document, () => reportText(report))
  if (html === undefined) return
  const { reportPage } = await import('../../../bench/document/report-page.ts')
  await writeFile(html, reportPage(report))
  say(`the report with plots is in ${html}`)
}

/** Throws if the file cannot be written, so that a typo does not cost a long simulation. Leaves the file unchanged. */
export async function checkWritable(flag: string, file: string | undefined): Promise<void> {
  if (file === undefined) return
  const path = resolve(file)
  try {
    const exists = existsSync(path)
    if (file.endsWith('/') || (exists && (await stat(path)).isDirectory()))
      throw new Error('it is a directory')
    await access(exists ? path : `${dirname(path)}/`, constants.W_OK)
  } catch (error) {
    throw new Error(
      `cannot write --${flag} ${file}: ${errorMessage(error)}; name a file in a writable directory`,
      { cause: error },
    )
  }
}
