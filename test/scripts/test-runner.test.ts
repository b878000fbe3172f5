import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { describeFile, root } from '../../scripts/test/groups.ts'

describe('the test runner', () => {
  let directory: string

  beforeEach(async () => {
    await mkdir(join(root, '.grapevine'), { recursive: true })
    directory = await mkdtemp(join(root, '.grapevine/runner-'))
  })
  afterEach(() => rm(directory, { recursive: true }))

  /** Runs the test runner on these files with no programs on PATH. Returns the exit code and the summary. */
  async function run(
    files: Record<string, string>,
    CI = '',
    ...flags: string[]
  ): Promise<{ code: unknown; summary: string; stdout: string }> {
    for (const [name, source] of Object.entries(files)) await writeFile(join(directory, name), source)
    const args = [join(root, 'scripts/test/run.ts'), '--jobs', '2', ...flags, relative(root, directory)]
    return new Promise(resolve => {
      execFile(process.execPath, args, { cwd: root, env: { PATH: directory, CI } }, (error, stdout) => {
        resolve({ code: error?.code ?? 0, stdout, summary: stdout.slice(stdout.indexOf('\nGroups:')) })
      })
    })
  }

  const passing = "it('passes', () => {})"
  // The name is interpolated so that this file does not appear to need the program itself.
  const program = 'etcd'
  const needsEtcd = `import { execFileSync } from 'node:child_process'\nit('runs', () => execFileSync('${program}', []))`

  it('counts the tests of several groups, omits long tests, and names the failed and skipped tests', async () => {
    const { code, summary } = await run({
      'a.test.ts': passing,
      'b.test.ts': "it('breaks', () => { throw new Error('no') }); it('waits', function () { this.skip() })",
      'c.test.ts': `import 'node:child_process'\n${passing}`,
      'd.long.test.ts': passing,
    })
    assert.match(
      summary,
      /unit\n.*integration\n\nSkipped:\n {2}waits\n\nFailed:\n {2}breaks\n {4}no\n\n2 passed, 1 failed\n$/,
    )
    assert.equal(code, 1)
  })

  it('runs simulations beside the other groups, at a low priority and with test timeouts extended', async function () {
    this.timeout(300_000) // on a busy machine, processes of the lowest priority start slowly
    const waitsFor = (name: string): string =>
      `while (!existsSync(new URL('${name}', import.meta.url))) await setTimeout(20)`
    const creates = (name: string): string => `writeFileSync(new URL('${name}', import.meta.url), '')`
    const imports = `import { existsSync, writeFileSync } from 'node:fs'
      import { getPriority } from 'node:os'
      import { setTimeout } from 'node:timers/promises'`
    // Importing a helper of this name makes the runner treat b.test.ts and c.test.ts as simulations.
    const helper = 'sim-cluster.ts'
    const simulation = (test: string): string => `${imports}\nimport './${helper}'\n${test}`
    const { code, summary } = await run({
      [helper]: '',
      'a.test.ts': `${imports}\nit('waits', async () => { ${creates('a')}; ${waitsFor('b')} })`,
      'b.test.ts': simulation(`it('is slow', async function () {
        this.timeout(1); await setTimeout(20); ${creates('b')}; ${waitsFor('a')} })`),
      'c.test.ts': simulation(`it('fails at priority ' + getPriority(), () => { throw new Error('no') })`),
    })
    assert.match(summary, /unit\n/)
    assert.match(summary, /simulation \(in the background\)\n/)
    assert.match(summary, /\nFailed:\n {2}fails at priority 19\n {4}no\n\n2 passed, 1 failed\n$/)
    assert.equal(code, 1)
  })

  it('fails if a test file cannot be loaded or a test calls process.exit', async () => {
    for (const source of ["import './absent.ts'", "it('exits', () => process.exit(0))"]) {
      const { code, summary } = await run({ 'a.test.ts': source })
      assert.match(summary, /\n0 passed, 1 failed\n$/)
      assert.equal(code, 1)
    }
  })

  it('reports a file as skipped when a program it needs is missing, or as failed with CI=true', async () => {
    const files = { 'a.test.ts': passing, 'b.test.ts': needsEtcd }
    const local = await run(files)
    assert.match(local.summary, /Skipped:\n.*b\.test\.ts: needs etcd .*\n\n1 passed, 0 failed\n$/)
    assert.equal(local.code, 0)
    const ci = await run(files, 'true')
    assert.match(ci.summary, /Failed:\n.*b\.test\.ts: needs etcd .*\n\n1 passed, 1 failed\n$/)
    assert.equal(ci.code, 1)
  })

  it('rotates through the long files until the time is up, without the tests that are tagged', async () => {
    const files = {
      'a.long.test.ts': passing,
      'b.long.test.ts': passing,
      'c.long.test.ts': "it('takes hours @soak', () => {}); it('always runs @ci', () => {})",
      'd.test.ts': passing,
    }
    for (const [minutes, order, count] of [
      ['0', 'ca', 1],
      ['60', 'cab', 2],
    ] as const) {
      const { summary } = await run(files, '', '--rotation', '5', '--minutes', minutes)
      assert.equal(summary.match(/\w(?=\.long)/g)?.join(''), order)
      assert(summary.endsWith(`\n${count} passed, 0 failed\n`), summary)
    }
  })

  it('runs only the essential files once the time is up, and names the others', async () => {
    const files = { 'a.test.ts': passing, 'b.test.ts': `import 'node:child_process'\n${passing}` }
    const late = await run(files, '', '--minutes', '0')
    assert.match(late.summary, /Skipped:\n.*b\.test\.ts: no time was left\n\n1 passed, 0 failed\n$/)
    const early = await run(files, '', '--minutes', '60')
    assert.match(early.summary, /integration\n\n2 passed, 0 failed\n$/)
  })

  it('attributes the CPU time of a child process to the file that started it', async () => {
    const spin = 'while (process.resourceUsage().userCPUTime < 1e6) JSON.stringify(new Array(1e4))'
    const { stdout } = await run({
      'a.test.ts': `import { execFileSync } from 'node:child_process'
        describe('a child', () => { it('spins', () => { execFileSync(process.execPath, ['-e', '${spin}']) }) })`,
    })
    assert(Number(/Most CPU time:\n *([\d.]+) s .*a\.test\.ts\n/.exec(stdout)?.[1]) >= 1, stdout)
  })

  it('divides all files between a plain run and the tier that CI runs after it', () => {
    const list = (...args: string[]): string[] =>
      execFileSync(process.execPath, [join(root, 'scripts/test/run.ts'), '--list', ...args], {
        encoding: 'utf8',
      })
        .trim()
        .split('\n')
    const [quick, rest] = [list(), list('--tier', 'rest')]
    assert.deepEqual([...quick, ...rest].sort(), list('--tier', 'all').sort())
    for (const name of ['connect.conformance', 'chaos-sample', 'durability/node-loss'])
      assert(
        quick.some(line => line.includes(name)),
        name,
      )
  })

  it('finds the group and the requirements of a file through the helpers it imports', () => {
    const expected = {
      'test/core/timeline.test.ts': 'unit',
      'test/mqtt/migration/session-migration.test.ts': 'simulation',
      'test/coordination/leader-duties.test.ts': 'simulation',
      'test/node/mode-switch.test.ts': 'simulation',
      'test/node/rejoin.test.ts': 'integration',
      'test/integration/drain.test.ts': 'integration',
      'test/integration/forwarding.test.ts': 'integration etcd',
      'test/listeners/tls.test.ts': 'integration openssl',
      'test/durability/node-loss.test.ts': 'system',
      'test/faults/cluster-faults.long.test.ts': 'long etcd ip root',
      'test/admin/dashboard.long.test.ts': 'long chromium',
    }
    for (const [path, description] of Object.entries(expected)) {
      const { group, programs, needsNamespaces } = describeFile(path)
      const found = [group, ...programs, ...(needsNamespaces ? ['root'] : [])]
      // Extra entries in `found` are allowed, because a file may come to need more programs.
      assert.deepEqual(
        description.split(' ').filter(word => !found.includes(word)),
        [],
        path,
      )
    }
  })
})
