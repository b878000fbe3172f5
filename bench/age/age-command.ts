import { existsSync, renameSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { parseQuantity } from '../../src/config/quantity.ts'
import type { BenchOutput } from '../bench-command.ts'
import { chartSheet } from '../document/chart-sheet.ts'
import { shortNumber } from '../document/page/number-text.ts'
import { reportPage } from '../document/report-page.ts'
import { reportText } from '../document/report-text.ts'
import { describeMachine } from '../machine.ts'
import { etcd } from '../peers/etcd.ts'
import { ageReport, chartOf, verdictOf } from './age-report.ts'
import { runAge, type AgeRun } from './age-run.ts'
import { FIGURES } from './figures.ts'

const DURATION_MS_MIN = 60_000
const DURATION_MS_MAX = 30 * 86_400_000

interface AgeFiles {
  /** `-` selects standard output. */
  readonly json: string | undefined
  readonly html: string | undefined
  readonly svg: string | undefined
}

export interface AgePlan extends AgeFiles {
  readonly durationMs: number
  readonly devices: number
}

/** Validates the arguments. Returns the plan, or a one-line error. */
export function planAge(duration: string, devices: number, files: AgeFiles): AgePlan | { mistake: string } {
  const durationMs = parseQuantity(duration, 'milliseconds') ?? 0
  if (durationMs < DURATION_MS_MIN || durationMs > DURATION_MS_MAX)
    return { mistake: '--duration must be from 1m to 30d, with its unit' }
  for (const [flag, file] of Object.entries({ ...files }))
    if (file !== undefined && !existsSync(dirname(file)))
      return { mistake: `--${flag} ${file}: no such directory` }
  if (process.platform !== 'linux') return { mistake: 'bench age needs Linux' }
  const found = etcd.check()
  return 'missing' in found
    ? { mistake: `bench age needs ${found.missing}` }
    : { durationMs, devices, ...files }
}

/** Runs the plan and prints the report. The files are rewritten after every sample. Returns true if the run has passed. */
export async function executeAge(plan: AgePlan, output: BenchOutput, signal: AbortSignal): Promise<boolean> {
  const run = await runAge({
    ...plan,
    signal,
    onEvent: output.progress,
    onSample: soFar => {
      writeFiles(soFar, plan)
      output.progress(progressLine(soFar))
    },
  })
  writeFiles(run, plan)
  const verdict = verdictOf(run)
  output.table(reportText(ageReport(run, verdict)))
  if (plan.json === '-') output.json(jsonOf(run))
  return verdict.isPassed
}

function progressLine({ samples, plannedSeconds }: AgeRun): string {
  const { seconds = 0, heapMib, rssMib, diskMib, etcdKeys, migrationP50Ms } = samples.at(-1) ?? {}
  const text = (value: number | undefined): string => (value === undefined ? '-' : shortNumber(value))
  return (
    `${Math.round(seconds)} s (${Math.floor((seconds / plannedSeconds) * 100)} %): heap ${text(heapMib)} MiB, RSS ${text(rssMib)} MiB, ` +
    `disk ${text(diskMib)} MiB, ${text(etcdKeys)} keys in etcd, migration ${text(migrationP50Ms)} ms`
  )
}

function writeFiles(run: AgeRun, { json, html, svg }: AgeFiles): void {
  if (json !== undefined && json !== '-') replaceFile(json, jsonOf(run))
  if (html !== undefined) replaceFile(html, reportPage(ageReport(run, verdictOf(run))))
  if (svg !== undefined) replaceFile(svg, chartSheet(SVG_FIGURES.map(figure => chartOf(run, figure))))
}

/** Nine figures, which fill the grid. */
const SVG_FIGURES = FIGURES.filter(({ key, isJudged }) => isJudged && key !== 'etcdFileMib')

function jsonOf(run: AgeRun): string {
  const document = { format: 'grapevine-age/1', machine: describeMachine(), ...verdictOf(run), ...run }
  return `${JSON.stringify(document, null, 2)}\n`
}

/** Replaces the file atomically, so that a killed run leaves a whole report. */
function replaceFile(file: string, text: string): void {
  writeFileSync(`${file}.tmp`, text)
  renameSync(`${file}.tmp`, file)
}
