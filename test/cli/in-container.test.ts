import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { reservePorts, type PortRange } from '../support/free-port-range.ts'
import { until } from '../support/polling.ts'
import { cleanEnvironment, grapevine, runCli } from './run-cli.ts'

const dockerfile = readFileSync(join(import.meta.dirname, '../../deploy/container/Dockerfile'), 'utf8')
const entryPoint = JSON.parse(/^ENTRYPOINT (.*)/m.exec(dockerfile)?.[1] ?? '') as string[]
const NAMESPACES = ['--map-root-user', '--pid', '--mount-proc', '--fork', '--kill-child']
const TOKEN = 'the-token-in-the-mounted-file'

interface Printed {
  readonly values: Record<string, { readonly value: unknown }>
}

describe('GRAPEVINE_DEFAULT_CONFIG', () => {
  let directory: string
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'grapevine-default-config-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  const mqttPort = async (...flags: string[]): Promise<unknown> => {
    const env = { GRAPEVINE_DEFAULT_CONFIG: join(directory, 'node.yaml') }
    const { code, stdout, stderr } = await runCli(['config', 'print', '--json', ...flags], env)
    assert.equal(code, 0, stderr)
    return (JSON.parse(stdout) as Printed).values['mqtt.port']?.value
  }

  it('names the file that is read if it exists and --config is not given', async () => {
    assert.equal(await mqttPort(), 1883)
    writeFileSync(join(directory, 'node.yaml'), 'mqtt: { port: 1884 }')
    assert.equal(await mqttPort(), 1884)
    writeFileSync(join(directory, 'other.yaml'), 'log: { level: warn }')
    assert.equal(await mqttPort('--config', join(directory, 'other.yaml')), 1883)
  })
})

describe('the image’s entry point, as the first process of a PID namespace', function () {
  this.timeout(120_000)
  let directory: string
  let ports: PortRange
  let env: NodeJS.ProcessEnv
  let container: ChildProcess | undefined
  let output: string

  before(function () {
    if (spawnSync('unshare', [...NAMESPACES, 'true']).status !== 0) this.skip()
    execFileSync('tini', ['--version'])
  })
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'grapevine-container-'))
    ports = await reservePorts(1)
    symlinkSync(grapevine, join(directory, 'grapevine'))
    const path = [directory, dirname(process.execPath), process.env['PATH']].join(delimiter)
    env = { ...cleanEnvironment(), PATH: path }
    const config = {
      node: { dataDir: join(directory, 'data') },
      mqtt: { host: '127.0.0.1', port: 0 },
      admin: { token: TOKEN },
    }
    writeFileSync(join(directory, 'mounted.yaml'), JSON.stringify(config))
  })
  afterEach(async () => {
    if (container?.kill('SIGKILL') === true) await once(container, 'close')
    ports.release()
    rmSync(directory, { recursive: true, maxRetries: 5 })
  })

  /** Starts a node, and returns the id that the first process has outside the namespace once the node has printed `awaited`. */
  async function runUntil(awaited: RegExp): Promise<number> {
    const flags = ['--auth.anonymous', 'yes', `--admin.port=${ports.first}`]
    const command = [...entryPoint, 'start', '-c', join(directory, 'mounted.yaml'), ...flags]
    const started = spawn('unshare', [...NAMESPACES, ...command], {
      env,
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    container = started
    output = ''
    started.stdout.on('data', text => (output += String(text)))
    await until(() => awaited.test(output))
    return parseInt(readFileSync(`/proc/${started.pid}/task/${started.pid}/children`, 'utf8'))
  }

  it('ends on a SIGTERM that arrives before any code of the node has run', async () => {
    const pause = `import { writeSync } from 'node:fs'; writeSync(1, 'paused'); Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)`
    env['NODE_OPTIONS'] = `--import data:text/javascript,${encodeURIComponent(pause)}`
    process.kill(await runUntil(/paused/), 'SIGTERM')
    await until(() => container?.exitCode !== null)
    assert.equal(container?.exitCode, 143)
  })

  it('gives other commands the file and the flags of the node, and its token only for its own address', async () => {
    const pid = await runUntil(/^ready$/m)
    const enter = ['--target', String(pid), '--user', '--preserve-credentials', '--pid', '--mount']
    const exec = (...args: string[]) =>
      spawnSync('nsenter', [...enter, 'grapevine', ...args], { env, encoding: 'utf8' })

    const { values } = JSON.parse(exec('config', 'print', '--json', '--admin.port', '9').stdout) as Printed
    assert.deepEqual(
      ['node.dataDir', 'auth.anonymous', 'admin.port'].map(key => values[key]?.value),
      [join(directory, 'data'), true, 9],
    )
    const status = exec('status')
    assert.equal(status.status, 0, status.stderr)
    const addressed = exec('status', '--admin', `127.0.0.1:${ports.first}`)
    assert.equal(addressed.status, 1)
    assert.match(addressed.stderr, /token/)
  })
})
