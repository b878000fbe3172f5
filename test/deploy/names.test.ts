import assert from 'node:assert/strict'
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse } from 'yaml'
import { CHART_SCHEMA, chartSchemaText } from '../../scripts/chart-schema.ts'
import { configKeys } from '../../src/config/config-keys.ts'
import { loadConfig } from '../../src/config/load-config.ts'
import { parseConfig } from '../../src/config/parse-config.ts'
import type { NodeConfigInput } from '../../src/config/schema.ts'
import { runCli } from '../cli/run-cli.ts'
import { currentCommands } from '../compat/surface.ts'
import { describedMetrics } from '../support/metrics-document.ts'
import { servedMetrics } from '../support/served-metrics.ts'

const root = join(import.meta.dirname, '../..')
const read = (file: string): Promise<string> => readFile(join(root, file), 'utf8')

/** Target labels that Prometheus adds, and the bucket label of histograms. */
const ADDED_LABELS = ['job', 'instance', 'cluster', 'namespace', 'app_kubernetes_io_instance', 'le']

interface Rules {
  readonly groups: readonly {
    readonly rules: readonly { readonly expr: string; readonly annotations?: { readonly runbook: string } }[]
  }[]
}

interface Dashboard {
  readonly annotations: { readonly list: readonly { readonly expr: string }[] }
  readonly panels: readonly { readonly targets: readonly { readonly expr: string }[] }[]
}

interface ChartValues {
  readonly config: NodeConfigInput
}

describe('the files in deploy/', () => {
  let rules: Rules['groups'][number]['rules']
  let queries: readonly string[]

  before(async () => {
    const { groups } = parse(await read('deploy/monitoring/alerts.yaml')) as Rules
    rules = groups.flatMap(group => group.rules)
    const { panels, annotations } = JSON.parse(await read('deploy/monitoring/dashboard.json')) as Dashboard
    queries = [...rules, ...annotations.list, ...panels.flatMap(({ targets }) => targets)].map(
      ({ expr }) => expr,
    )
  })

  it('query only metrics, labels and label values that a node exports or Prometheus adds', async () => {
    const served = new Map(describedMetrics(await servedMetrics()).map(metric => [metric.name, metric]))
    const labels = new Set([...served.values()].flatMap(metric => [...metric.labels.keys()]))
    for (const query of queries) {
      const metrics = [...query.matchAll(/(?<![\w:])((?:grapevine|nodejs|process)_\w+)(?:\{([^}]*)\})?/g)]
      assert.ok(metrics.length > 0 || query.includes(':grapevine_'), query)
      for (const [, name = '', selector = ''] of metrics) {
        const metric = served.get(name) ?? served.get(name.replace(/_(bucket|sum|count)$/, ''))
        assert.ok(metric, `${name} is not served`)
        for (const [, label = '', values = ''] of selector.matchAll(/(\w+)=~?"([^"]*)"/g)) {
          if (ADDED_LABELS.includes(label)) continue
          for (const value of values.split('|'))
            assert.ok(metric.labels.get(label)?.has(value), `${name} has no ${label}="${value}"`)
        }
      }
      for (const [, list = ''] of query.matchAll(/\bby \(([^)]*)\)/g)) {
        for (const label of list.split(/, */))
          assert.ok(labels.has(label) || ADDED_LABELS.includes(label), `no metric has the label ${label}`)
      }
    }
  })

  it('link every alert to a section of the runbook', async () => {
    const titles = [...(await read('docs/operate/RUNBOOK.md')).matchAll(/^## (.*)$/gm)].map(
      ([, title]) => title,
    )
    for (const { runbook } of rules.flatMap(({ annotations }) => annotations ?? []))
      assert.ok(titles.includes(runbook), runbook)
  })

  it('use only existing configuration keys in container/node.yaml and the Helm values', async () => {
    const file = join(root, 'deploy/container/node.yaml')
    const env = { GRAPEVINE_ADMIN__TOKEN: 'a-token-of-the-test' }
    const { config } = await loadConfig({ file, env, flags: {} })
    assert.equal(config.coordination.etcd.endpoints.length, 3)
    const managed = await loadConfig({
      file: join(root, 'deploy/container/node.managed.yaml'),
      env,
      flags: {},
    })
    assert.equal(managed.config.coordination.etcd.endpoints[0], 'https://node-0:2379')

    const { config: values } = parse(await read('deploy/helm/grapevine/values.yaml')) as ChartValues
    parseConfig({
      ...values,
      // The chart's required values, and the token that it generates.
      auth: { anonymous: true },
      coordination: { ...values.coordination, etcd: { endpoints: ['http://etcd:2379'] } },
      admin: { ...values.admin, token: env.GRAPEVINE_ADMIN__TOKEN },
    })
  })

  it('have the current configuration keys in the Helm schema; run npm run references to update them', async () => {
    assert.equal(await readFile(CHART_SCHEMA, 'utf8'), await chartSchemaText())
  })

  it('use only existing commands and flags', async () => {
    const commands = await currentCommands()
    const keys = configKeys().map(({ path }) => path)
    const names = await readdir(join(root, 'deploy'), { recursive: true, withFileTypes: true })
    const files = names.filter(entry => entry.isFile()).map(entry => join(entry.parentPath, entry.name))
    let count = 0
    const pages = [
      'DEPLOY',
      'SYSTEMD',
      'DOCKER',
      'KUBERNETES',
      'KUBERNETES-OPERATIONS',
      'BALANCERS',
      'MONITORING',
    ]
    for (const file of [...files, ...pages.map(page => join(root, `docs/operate/${page}.md`))]) {
      // Joins command lines that are written as YAML lists.
      const text = (await readFile(file, 'utf8')).replace(/\n +- /g, ' ')
      for (const [line, command = ''] of text.matchAll(
        /(?<![\w/])grapevine ([a-z]+)(?![\w/.-])[^\n`#|&;]*/g,
      )) {
        count++
        assert.ok(commands.includes(`command ${command}`), `${file}: ${line}`)
        const subcommand = /(?<=^grapevine \w+ )[a-z]\S*/.exec(line) ?? []
        for (const [, flag = ''] of line.matchAll(/ --([a-zA-Z.-]+)/g)) {
          const { stdout: help } = await runCli([command, ...subcommand, '--help'])
          const isKnown = new RegExp(`^ +(-\\w, )?--${flag}\\s`, 'm').test(help)
          assert.ok(
            isKnown || (command === 'start' && keys.includes(flag)),
            `${file}: ${line} has no --${flag}`,
          )
        }
      }
    }
    assert.ok(count > 5)
  })
})
