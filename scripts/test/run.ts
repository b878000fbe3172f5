/** The test runner behind `npm test`; CONTRIBUTING.md describes its groups and options. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  closeSync,
  existsSync,
  globSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmSync,
  statSync,
} from 'node:fs'
import { availableParallelism, constants, tmpdir } from 'node:os'
import { join, relative, resolve } from 'node:path'
import yargs from 'yargs'
import { NetworkLab } from '../../test/support/network-lab.ts'
import { compileCache } from '../tool-cache.ts'
import { CI_TAG, describeFile, root, SOAK_TAG, type Group, type TestFile } from './groups.ts'
import { packagesOf, providePrograms, type Program } from './programs.ts'
import { isEssential, isQuick } from './quick-tier.ts'
import type { Results } from './reporter.ts'

const SLOWEST_SHOWN = 15
const JOBS_MAX = 8
const ROTATION_MINUTES = 5
/** With `--minutes`, each group runs in this many parts, between which the time is checked. */
const PARTS_PER_GROUP = 6
const DEFAULT_GROUPS: readonly Group[] = ['unit', 'simulation', 'integration', 'system']

const options = yargs(process.argv.slice(2))
  .usage('npm test -- [options] [FILE or FOLDER ...]')
  .options({
    tier: {
      choices: ['quick', 'rest', 'all'],
      describe: 'default: quick, or all if other options select the tests',
    },
    group: { choices: [...DEFAULT_GROUPS, 'long'], describe: 'run only this group' },
    grep: { type: 'string', alias: 'g', describe: 'run only tests whose title matches' },
    jobs: { type: 'number', default: Math.min(availableParallelism(), JOBS_MAX), describe: 'files at once' },
    ci: { type: 'boolean', describe: `also run the long tests that are tagged ${CI_TAG}` },
    rotation: { type: 'number', describe: 'run long tests in a rotation that begins with this file number' },
    minutes: { type: 'number', describe: 'after this time, start only the files that CI always runs' },
    list: { type: 'boolean', describe: 'print the group and requirements of each file, and run nothing' },
  })
  .check(({ jobs }) => (Number.isInteger(jobs) && jobs >= 1) || '--jobs must be a whole number, at least 1')
  .check(({ ci, grep }) => ci !== true || grep === undefined || '--ci cannot be combined with --grep')
  .check(({ rotation = 0 }) => Number.isInteger(rotation) || '--rotation must be a whole number')
  .conflicts('rotation', ['ci', 'grep', 'group', 'tier'])
  .strictOptions()
  .version(false)
  .parseSync()

const named = options._.map(path => relative(root, resolve(process.env['INIT_CWD'] ?? '.', String(path))))
const hasSelection =
  named.length > 0 || (options.group ?? options.grep ?? options.ci ?? options.rotation) !== undefined
const tier = options.tier ?? (hasSelection ? 'all' : 'quick')
const files = findFiles()
  .map(describeFile)
  .filter(isSelected)
  .filter(file => tier === 'all' || isQuick(file) === (tier === 'quick'))
if (files.length === 0) abort('no test file matches; long tests need --group long')

// `process.exit` runs the handlers that stop mocha; a background group does not get the terminal's signals.
for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM'] as const)
  process.once(signal, () => process.exit(128 + constants.signals[signal]))

const total: Results = { passed: 0, failed: [], skipped: [], fileMs: {} }
const fileCpuMs: Record<string, number> = {}
const groupMs: Record<string, number> = {}
let backgroundLog = ''

if (options.list === true) {
  for (const { group, path, programs, needsNamespaces } of files)
    console.log(group.padEnd(12), path, ...programs, ...(needsNamespaces ? ['root'] : []))
} else {
  if (options.rotation === undefined) await runGroups()
  else await runRotation(options.rotation)
  process.exitCode = report() ? 0 : 1
}

function findFiles(): string[] {
  const found = (named.length > 0 ? named : ['test']).flatMap(path => {
    if (!existsSync(join(root, path))) abort(`there is no file or folder ${path}`)
    return statSync(join(root, path)).isDirectory()
      ? globSync(join(path, '**/*.test.ts'), { cwd: root })
      : [path]
  })
  return [...new Set(found)].sort()
}

function isSelected({ group, path, hasCiTests }: TestFile): boolean {
  if (options.rotation !== undefined) return group === 'long'
  if (options.group !== undefined) return group === options.group
  return group !== 'long' || named.includes(path) || (options.ci === true && hasCiTests)
}

async function runGroups(): Promise<void> {
  const runnable = await withoutUnrunnable(files)
  const [simulations, others] = partition(runnable, ({ group }) => group === 'simulation')
  // Run simulations in the background: they are CPU-bound but use virtual time, while the other groups mostly wait.
  if (options.jobs === 1 || others.length === 0) return runInTurn(runnable, false)
  await Promise.all([runInTurn(simulations, true), runInTurn(others, false)])
  process.stdout.write(backgroundLog)
}

/** Runs one group after another. With `--minutes`, the essential files come first, and the others run while time is left. */
async function runInTurn(selected: readonly TestFile[], isBackground: boolean): Promise<void> {
  const { minutes = Infinity } = options
  const [essential, optional] = partition(selected, file => minutes === Infinity || isEssential(file))
  const run = async (group: Group, paths: readonly string[]): Promise<void> =>
    record(isBackground ? `${group} (in the background)` : group, await runGroup(group, paths, isBackground))
  for (const [group, paths] of byGroup(essential)) await run(group, paths)
  for (const [group, paths] of byGroup(optional)) {
    const size = Math.ceil(paths.length / PARTS_PER_GROUP)
    while (paths.length > 0 && process.uptime() < minutes * 60) await run(group, paths.splice(0, size))
    total.skipped.push(...paths.map(path => `${path}: no time was left`))
  }
}

function byGroup(selected: readonly TestFile[]): [Group, string[]][] {
  return [...DEFAULT_GROUPS, 'long' as const].flatMap(group => {
    const paths = selected.filter(file => file.group === group).map(({ path }) => path)
    return paths.length > 0 ? [[group, paths]] : []
  })
}

function partition(
  selected: readonly TestFile[],
  test: (file: TestFile) => boolean,
): [TestFile[], TestFile[]] {
  return [selected.filter(test), selected.filter(file => !test(file))]
}

/** Runs one file after another until the time is up and at least one test has run. */
async function runRotation(number: number): Promise<void> {
  const { minutes = ROTATION_MINUTES } = options
  const first = number % files.length
  for (const file of [...files.slice(first), ...files.slice(0, first)]) {
    for (const { path } of await withoutUnrunnable([file]))
      record(path, await runGroup('long', [path], false))
    if (process.uptime() > minutes * 60 && total.passed + total.failed.length > 0) return
  }
}

function record(
  name: string,
  { passed, failed, skipped, fileMs, cpuTimes, elapsedMs, log }: GroupResults,
): void {
  backgroundLog += log
  groupMs[name] = (groupMs[name] ?? 0) + elapsedMs
  total.passed += passed
  total.failed.push(...failed)
  total.skipped.push(...skipped)
  Object.assign(total.fileMs, fileMs)
  for (const [, ms, file = ''] of cpuTimes.matchAll(/^(\d+) (.+)$/gm))
    fileCpuMs[file] = (fileCpuMs[file] ?? 0) + Number(ms)
}

/** Prints the summary, and returns true if nothing failed. */
function report(): boolean {
  if (total.passed + total.failed.length + total.skipped.length === 0) total.failed.push('no test matches')
  printLargest('Most CPU time', fileCpuMs)
  printLargest('Slowest files', total.fileMs)
  printList(
    'Groups',
    Object.entries(groupMs).map(([name, ms]) => `${seconds(ms)}  ${name}`),
  )
  printList('Skipped', total.skipped)
  printList('Failed', total.failed)
  console.log(`\n${total.passed} passed, ${total.failed.length} failed`)
  return total.failed.length === 0
}

/** Installs missing programs and returns the runnable files. The others are recorded as skipped or failed. */
async function withoutUnrunnable(selected: readonly TestFile[]): Promise<TestFile[]> {
  const { skipped, failed } = total
  const isRoot = process.getuid?.() === 0
  const candidates = selected.filter(({ path, needsNamespaces }) => {
    if (needsNamespaces && !isRoot) skipped.push(`${path}: network namespaces need root`)
    return isRoot || !needsNamespaces
  })
  const missing = new Set<Program>(providePrograms([...new Set(candidates.flatMap(file => file.programs))]))
  const noNamespaces = candidates.some(file => file.needsNamespaces)
    ? await NetworkLab.unavailableReason()
    : undefined
  return candidates.filter(({ path, programs, needsNamespaces }) => {
    const lacking = programs.filter(program => missing.has(program))
    if (lacking.length > 0) {
      const list = process.env['CI'] === 'true' ? failed : skipped
      list.push(
        `${path}: needs ${lacking.join(', ')} (Debian: apt-get install ${packagesOf(lacking).join(' ')})`,
      )
      return false
    }
    if (needsNamespaces && noNamespaces !== undefined) skipped.push(`${path}: ${noNamespaces}`)
    return !needsNamespaces || noNamespaces === undefined
  })
}

interface GroupResults extends Results {
  readonly elapsedMs: number
  /** The lines that cpu-time.ts logged. */
  readonly cpuTimes: string
  /** The output of a background group, held back so that it does not interleave with the others. */
  readonly log: string
}

async function runGroup(
  group: Group,
  paths: readonly string[],
  isBackground: boolean,
): Promise<GroupResults> {
  const startedMs = performance.now()
  // Real leases, fault injection and measurements must not compete with each other for the CPU.
  const jobs = group === 'system' || group === 'long' ? 1 : Math.min(options.jobs, paths.length)
  const heading = `\n== ${group}: ${paths.length} files, ${jobs} at a time`
  console.log(isBackground ? `${heading}, in the background; its output comes last` : heading)
  const directory = mkdtempSync(join(tmpdir(), 'grapevine-tests-'))
  const output = join(directory, 'results.json')
  const cpuLog = join(directory, 'cpu')
  const args = [
    join(root, 'node_modules/mocha/bin/mocha.js'),
    '--exit',
    '--reporter',
    join(import.meta.dirname, 'reporter.ts'),
    '--reporter-option',
    `output=${output}`,
    '--require',
    join(import.meta.dirname, 'cpu-time.ts'),
    ...(isBackground ? ['--require', join(import.meta.dirname, 'background.ts')] : []),
    ...(jobs > 1 ? ['--parallel', '--jobs', String(jobs)] : []),
    ...(named.length === 0 ? ['--forbid-only'] : []),
    ...(options.grep === undefined ? [] : ['--grep', options.grep]),
    ...(group === 'long' ? ['--timeout', '600000'] : []),
    ...(group === 'long' && options.ci === true ? ['--fgrep', CI_TAG] : []),
    ...(options.rotation === undefined ? [] : ['--grep', `${CI_TAG}|${SOAK_TAG}`, '--invert']),
    // Reverse the sorted paths so that the long simulations in test/sim start early, instead of running last while other jobs idle.
    ...(group === 'simulation' ? paths.toReversed() : paths),
  ]
  const env = {
    NODE_COMPILE_CACHE: compileCache,
    ...process.env,
    CPU_TIME_LOG: cpuLog,
    // Unit tests get a PATH without programs, so that looking up an external program by name fails on every machine.
    ...(group === 'unit' && { PATH: directory }),
  }
  const logFile = join(directory, 'log')
  const out = isBackground ? openSync(logFile, 'w') : 'inherit'
  const mocha = spawn(process.execPath, args, {
    cwd: root,
    env,
    stdio: ['ignore', out, out],
    detached: isBackground,
  })
  const cleanUp = (): void => {
    const isRunning = mocha.exitCode === null && mocha.signalCode === null
    if (isRunning && mocha.pid !== undefined) process.kill(isBackground ? -mocha.pid : mocha.pid)
    rmSync(directory, { recursive: true })
  }
  process.once('exit', cleanUp)
  try {
    const [status, signal] = (await once(mocha, 'exit')) as [number | null, NodeJS.Signals | null]
    if (signal === 'SIGINT' || status === 130) process.exit(130)
    const results: Results = existsSync(output)
      ? (JSON.parse(readFileSync(output, 'utf8')) as Results)
      : { passed: 0, failed: [], skipped: [], fileMs: {} }
    if ((status !== 0 || !existsSync(output)) && results.failed.length === 0)
      results.failed.push(
        `${group}: mocha ended abnormally with ${signal ?? `exit code ${status}`}; see its output above`,
      )
    const log = isBackground ? `${heading}\n${readFileSync(logFile, 'utf8')}` : ''
    const cpuTimes = existsSync(cpuLog) ? readFileSync(cpuLog, 'utf8') : ''
    // The elapsed time of a background file is mostly waiting for the CPU.
    const fileMs = isBackground ? {} : results.fileMs
    return { ...results, fileMs, cpuTimes, elapsedMs: performance.now() - startedMs, log }
  } finally {
    if (out !== 'inherit') closeSync(out)
    process.off('exit', cleanUp)
    cleanUp()
  }
}

function printLargest(title: string, fileMs: Record<string, number>): void {
  const largest = Object.entries(fileMs)
    .sort(([, a], [, b]) => b - a)
    .slice(0, SLOWEST_SHOWN)
  printList(
    title,
    largest.map(([file, ms]) => `${seconds(ms)}  ${relative(root, file)}`),
  )
}

function printList(title: string, lines: readonly string[]): void {
  if (lines.length > 0) console.log(`\n${title}:\n  ${lines.join('\n  ')}`)
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1).padStart(6)} s`
}

function abort(message: string): never {
  console.error(`npm test: ${message}`)
  process.exit(2)
}
