import assert from 'node:assert/strict'
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cleanEnvironment } from '../cli/run-cli.ts'
import { reservePorts } from '../support/free-port-range.ts'

const root = join(import.meta.dirname, '../..')
/** Every five-digit number on the page that begins with 1 is a port. */
const PORT = /\b1\d{4}\b/g
const STEP_END = '--- end of step ---'

/** An `sh` block of the page, and the `text` block that follows it, if any. */
interface Step {
  readonly commands: string
  readonly expected: string
}

async function readSteps(): Promise<Step[]> {
  const page = await readFile(join(root, 'docs/start/TUTORIAL.md'), 'utf8')
  const written = [...new Set(page.match(PORT))]
  const { first } = await reservePorts(written.length)
  // The cluster uses the default ports, so each run gets its own loopback addresses.
  const text = page
    .replace(PORT, port => String(first + written.indexOf(port)))
    .replaceAll('127.0.7.', `127.${first >> 8}.${first & 0xff}.`)
  const blocks = text.matchAll(/^```sh\n([^`]*)```\n(?:\n```text\n([^`]*)```)?/gm)
  const steps = [...blocks].map(([, commands = '', expected = '']) => ({ commands, expected }))
  assert.equal(2 * (steps.length + steps.filter(step => step.expected).length), text.match(/^```/gm)?.length)
  return steps
}

describe('docs/start/TUTORIAL.md', function () {
  this.timeout(240_000)
  /** Temporary directory that replaces the git clone in which the tutorial's commands run. */
  let clone: string
  let shell: ChildProcess | undefined
  let output = ''

  before(async () => {
    assert.ifError(spawnSync('etcd', ['--version']).error)
    assert.ifError(spawnSync('mosquitto_pub', ['--help']).error)
    assert.ifError(spawnSync('mosquitto_sub', ['--help']).error)
    assert.ifError(spawnSync('openssl', ['version']).error)
    clone = await mkdtemp(join(tmpdir(), 'grapevine-tutorial-'))
    for (const name of ['bin', 'node_modules']) await symlink(join(root, name), join(clone, name))
  })

  afterEach(async function () {
    if (shell?.pid !== undefined) killGroup(shell.pid)
    if (this.currentTest?.state === 'failed') console.error(output, await logs())
    await rm(clone, { recursive: true, force: true, maxRetries: 5 })
  })

  async function logs(): Promise<string> {
    const directory = join(clone, '.grapevine/tutorial')
    const names = (await readdir(directory).catch(() => [])).filter(name => name.endsWith('.log'))
    const tails = names.map(async name => {
      const text = await readFile(join(directory, name), 'utf8')
      return `\n${name}:\n${text.slice(-4000)}`
    })
    return (await Promise.all(tails)).join('')
  }

  it('has commands that succeed and print the output that the page shows', async () => {
    const steps = await readSteps()
    const script = steps.map(({ commands }) => `${commands}echo '${STEP_END}'\n`).join('')
    // The shell gets its own process group, so that the background jobs of a failed run can be killed too.
    shell = spawn('bash', ['-e', '-c', `exec 2>&1\n${script}`], {
      cwd: clone,
      env: cleanEnvironment(),
      stdio: ['ignore', 'pipe', 'ignore'],
      detached: true,
    })
    shell.stdout?.setEncoding('utf8').on('data', (text: string) => (output += text))
    const [code] = (await once(shell, 'close')) as [number | null]

    assert.equal(code, 0)
    const printed = output.split(STEP_END)
    assert.equal(printed.length, steps.length + 1)
    for (const [index, { commands, expected }] of steps.entries())
      assert.ok(printed[index]?.includes(expected), `${commands}did not print:\n${expected}`)
    const listing =
      printed[steps.findLastIndex(({ commands }) => commands.includes('grapevine status'))] ?? ''
    for (const nodeId of ['node-1', 'node-2', 'node-3'])
      assert.match(listing, new RegExp(`^${nodeId} .*\\bready\\b`, 'm'))
  })
})

function killGroup(pid: number): void {
  try {
    process.kill(-pid, 'SIGKILL')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
}
