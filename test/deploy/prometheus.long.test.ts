import assert from 'node:assert/strict'
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { debianPrograms, debianTool, type Tool } from '../../scripts/deploy-tools.ts'
import { labPorts } from '../faults/cluster-lab.ts'
import { LoadedCluster } from '../faults/loaded-cluster.ts'
import { NetworkLab } from '../support/network-lab.ts'

const monitoring = join(import.meta.dirname, '../../deploy/monitoring')
const TOKEN = 'the-token-of-the-viewer'
const PORT = 19_090

interface Panel {
  readonly title: string
  readonly targets?: readonly { readonly expr: string }[]
  readonly panels?: readonly Panel[]
}

function expressionsOf(panels: readonly Panel[]): string[] {
  return panels.flatMap(({ targets = [], panels: inner = [] }) => [
    ...targets.map(({ expr }) => expr.replaceAll('$__rate_interval', '10s').replaceAll(/\$\w+/g, '.*')),
    ...expressionsOf(inner),
  ])
}

describe('Prometheus with the configuration in deploy/, scraping three nodes under load', function () {
  this.timeout(300_000)
  let directory: string
  let cluster: LoadedCluster
  let prometheus: ChildProcess
  let promtool: Tool

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    const root = missing === undefined ? debianPrograms() : undefined
    if (root === undefined) {
      console.warn(`      ${missing ?? 'this needs Prometheus, or apt-get to fetch it'}`)
      this.skip()
    }
    promtool = debianTool(root, 'usr/bin/promtool')
    directory = await mkdtemp(join(tmpdir(), 'grapevine-prometheus-'))
    const admin = {
      host: '0.0.0.0',
      port: labPorts.admin,
      viewers: [`prometheus=${TOKEN}`],
    }
    const queues = { declared: [{ name: 'orders', filters: ['unused'] }] }
    cluster = await LoadedCluster.start({}, { admin, sessions: { replicationFactor: 2 }, queues })
    await cluster.connectAll()
    await writeConfiguration()
    const { command, env } = debianTool(root, 'usr/bin/prometheus')
    const options = [
      `--config.file=${join(directory, 'prometheus.yaml')}`,
      `--storage.tsdb.path=${join(directory, 'data')}`,
      `--web.listen-address=127.0.0.1:${PORT}`,
      '--log.level=error',
    ]
    const [program = '', ...args] = [...cluster.lab.network.enter('etcd'), ...command, ...options]
    prometheus = spawn(program, args, { env: { ...process.env, ...env }, stdio: 'inherit' })
  })
  after(async () => {
    if (prometheus !== undefined) {
      const ended = once(prometheus, 'exit')
      prometheus.kill('SIGKILL')
      await ended
    }
    await cluster?.close(false)
    if (directory !== undefined) await rm(directory, { recursive: true })
  })

  /** Copies the Prometheus configuration with the lab's addresses. Intervals and alert delays become 1 s. */
  async function writeConfiguration(): Promise<void> {
    const { network } = cluster.lab
    let scraping = (await readFile(join(monitoring, 'prometheus.yaml'), 'utf8')).replaceAll('15s', '1s')
    for (const [index, nodeId] of cluster.nodeIds.entries())
      scraping = scraping.replace(`node-${index}:8080`, `${network.address(nodeId)}:${labPorts.admin}`)
    await writeFile(join(directory, 'prometheus.yaml'), scraping)
    await writeFile(join(directory, 'viewer.token'), TOKEN)
    const alerts = await readFile(join(monitoring, 'alerts.yaml'), 'utf8')
    await writeFile(join(directory, 'alerts.yaml'), alerts.replaceAll(/for: \d+[sm]/g, 'for: 1s'))
  }

  /** Returns the number of matching series, or undefined until Prometheus is ready. Throws for an invalid expression. */
  async function ask(expression: string): Promise<number | undefined> {
    const { command, env } = promtool
    const query = ['query', 'instant', '-o', 'json', `http://127.0.0.1:${PORT}`, expression]
    const [program = '', ...args] = [...cluster.lab.network.enter('etcd'), ...command, ...query]
    try {
      const { stdout } = await promisify(execFile)(program, args, { env: { ...process.env, ...env } })
      return (JSON.parse(stdout) as unknown[]).length
    } catch (error) {
      if (/connection refused|Service Unavailable/.test(String(error))) return undefined
      throw error
    }
  }

  it('returns data for every panel of the Grafana dashboard', async () => {
    const { panels } = JSON.parse(await readFile(join(monitoring, 'dashboard.json'), 'utf8')) as Panel
    const expressions = expressionsOf(panels ?? [])
    assert.ok(expressions.length > 20)
    for (const expression of expressions)
      await cluster.lab.until(
        `there is an answer to ${expression}`,
        async () => ((await ask(expression)) ?? 0) > 0,
      )
  })

  it('has no firing alert for a healthy cluster, and fires GrapevineNodeDown after a node is killed', async () => {
    const firing = (name: string): string => `ALERTS{alertname=~"${name}",alertstate="firing"}`
    await cluster.lab.until('no alert is firing', async () => (await ask(firing('.+'))) === 0)
    await cluster.kill('n1')
    await cluster.lab.until('it fires', async () => (await ask(firing('GrapevineNodeDown'))) === 1)
  })
})
