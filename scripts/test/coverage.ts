/** `npm run coverage`: runs the tests under c8, with the arguments of `npm test`, and prints branch and line coverage by folder. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { root } from './groups.ts'

interface Count {
  readonly total: number
  readonly covered: number
}
type FileSummary = Record<'branches' | 'lines', Count>

const c8 = join(root, 'node_modules/c8/bin/c8.js')
// One job, because mocha kills parallel workers that take too long to write their coverage.
const runner = [
  process.execPath,
  join(import.meta.dirname, 'run.ts'),
  '--jobs',
  '1',
  ...process.argv.slice(2),
]
// V8's coverage is imprecise for functions that come from the compile cache.
const env = { ...process.env, NODE_DISABLE_COMPILE_CACHE: '1' }
const { status } = spawnSync(process.execPath, [c8, ...runner], { cwd: root, env, stdio: 'inherit' })
// Exit code 1 means that tests failed, which still leaves a report.
if (status !== 0 && status !== 1) process.exit(status ?? 1)

const summaryFile = join(root, 'coverage/coverage-summary.json')
const { total, ...files } = JSON.parse(readFileSync(summaryFile, 'utf8')) as Record<string, FileSummary>
const folders = Map.groupBy(Object.entries(files), ([file]) => dirname(relative(root, file)))

console.log(`\n${'FOLDER'.padEnd(30)}${'BRANCHES'.padStart(20)}${'LINES'.padStart(22)}`)
for (const [folder, entries] of [...folders].sort(([a], [b]) => a.localeCompare(b)))
  printRow(
    folder,
    entries.map(([, summary]) => summary),
  )
printRow('all', [total!])
console.log('\nEach branch that was not taken is marked in coverage/index.html.')
process.exitCode = status

function printRow(name: string, summaries: readonly FileSummary[]): void {
  const cell = (kind: keyof FileSummary): string => {
    const sum = (field: keyof Count): number => summaries.reduce((n, summary) => n + summary[kind][field], 0)
    const percent = sum('total') === 0 ? 100 : (100 * sum('covered')) / sum('total')
    return `${sum('covered')}/${sum('total')} ${percent.toFixed(1).padStart(5)}%`
  }
  console.log(`${name.padEnd(30)}${cell('branches').padStart(20)}${cell('lines').padStart(22)}`)
}
