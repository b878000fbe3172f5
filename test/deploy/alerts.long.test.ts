import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { debianPrograms, debianTool, type Tool } from '../../scripts/deploy-tools.ts'

const monitoring = join(import.meta.dirname, '../../deploy/monitoring')

/** Samples in promtool's notation, one per minute. */
interface Series {
  readonly series: string
  readonly values: string
}

interface Dashboard {
  readonly panels: readonly {
    readonly title: string
    readonly targets: readonly { readonly expr: string; readonly instant?: boolean }[]
  }[]
}

const MINUTES = 20
const steady = (value: number): string => `${value}+0x${MINUTES}`
/** The series has the value for five minutes, and then ends. */
const ending = (value: number): string => `${value}+0x4 stale`
const changing = (before: number, after: number): string => `${before}+0x4 ${after}+0x${MINUTES}`

/** Returns one target's series. A key of `metrics` is a name, optionally followed by a space and further labels. */
function target(labels: string, metrics: Readonly<Record<string, string>>): Series[] {
  return Object.entries(metrics).map(([key, values]) => {
    const [name, ...own] = key.split(' ')
    return { series: `${name}{${[labels, ...own].join()}}`, values }
  })
}

const healthy = (members: number) => ({ up: steady(1), grapevine_cluster_members: steady(members) })
const survivor = { up: steady(1), grapevine_cluster_members: changing(3, 2) }
const dying = { up: changing(1, 0), grapevine_cluster_members: ending(3) }
const vanishing = { up: ending(1), grapevine_cluster_members: ending(3) }

/** The target labels of node `index` in cluster `name`, as different kinds of service discovery assign them. */
const DISCOVERIES: Readonly<Record<string, (name: string, index: number) => string>> = {
  'a job per cluster': name => `job="mqtt-${name}"`,
  'a cluster label': (name, index) => `job="grapevine",cluster="${name}",zone="z${index}"`,
  'a ServiceMonitor': (name, index) =>
    `job="mqtt-nodes",namespace="${name}",service="mqtt-nodes",container="grapevine",pod="mqtt-${index}"`,
  'the job kubernetes-pods': (name, index) =>
    `job="kubernetes-pods",namespace="iot",app_kubernetes_io_instance="${name}",pod="${name}-${index}",node="k${index}",` +
    `statefulset_kubernetes_io_pod_name="${name}-${index}",apps_kubernetes_io_pod_index="${index}",controller_revision_hash="r${index}"`,
}

describe('deploy/monitoring, evaluated by promtool', function () {
  this.timeout(300_000)
  let promtool: Tool
  let directory: string

  before(function () {
    promtool = debianTool(debianPrograms() ?? this.skip(), 'usr/bin/promtool')
    directory = mkdtempSync(join(tmpdir(), 'grapevine-alerts-'))
  })
  after(() => directory !== undefined && rmSync(directory, { recursive: true }))

  function testRules(file: string): void {
    const { status, stdout, stderr } = spawnSync(promtool.command[0]!, ['test', 'rules', file], {
      env: { ...process.env, ...promtool.env },
      encoding: 'utf8',
    })
    assert.equal(status, 0, stdout + stderr)
  }

  function assertQuery(input: Series[], expr: string, samples: readonly object[]): void {
    const check = { expr, eval_time: `${MINUTES}m`, exp_samples: samples }
    const tests = [{ interval: '1m', input_series: input, promql_expr_test: [check] }]
    const file = join(directory, 'test.json')
    writeFileSync(file, JSON.stringify({ rule_files: [join(monitoring, 'alerts.yaml')], tests }))
    testRules(file)
  }

  /** Each expected alert is its name without the prefix, optionally followed by its `instance` or `queue` label. */
  function assertFiring(input: Series[], ...expected: string[]): void {
    const samples = expected.map(alert => {
      const [name, ...labels] = alert.split(' ')
      return { labels: `{${[`alertname="Grapevine${name}"`, ...labels].join()}}`, value: 1 }
    })
    assertQuery(input, 'count by (alertname, instance, queue) (ALERTS{alertstate="firing"})', samples)
  }

  it('passes alerts.rules-test.yaml', () => testRules(join(import.meta.dirname, 'alerts.rules-test.yaml')))

  for (const [discovery, labelsOf] of Object.entries(DISCOVERIES))
    describe(`with two clusters and other Node.js services, found by ${discovery}`, () => {
      const cluster = (name: string, ...nodes: Record<string, string>[]): Series[] =>
        nodes.flatMap((metrics, index) =>
          target(`${labelsOf(name, index)},instance="${name}${index}"`, metrics),
        )
      const others = [
        ...cluster('us', healthy(2), healthy(2)),
        ...target('job="kubernetes-pods",namespace="iot",instance="shop"', {
          up: steady(1),
          nodejs_eventloop_lag_p99_seconds: steady(2),
          process_start_time_seconds: `0+60x${MINUTES}`,
        }),
        ...target('job="kubernetes-pods",namespace="iot",instance="cart"', { up: changing(1, 0) }),
        ...target('job="grapevine-etcd",instance="etcd"', { up: steady(0) }),
      ]

      it('is silent while both clusters are healthy', () => {
        assertFiring([...others, ...cluster('eu', healthy(3), healthy(3), healthy(3))])
      })

      it('reports a dead node and a slow one in their own cluster', () => {
        const slow = { ...survivor, nodejs_eventloop_lag_p99_seconds: steady(2) }
        assertFiring(
          [...others, ...cluster('eu', slow, survivor, dying)],
          'MemberMissing instance="eu0"',
          'MemberMissing instance="eu1"',
          'NodeDown instance="eu2"',
          'Slow instance="eu0"',
        )
      })

      it('reports a cluster whose targets have all vanished', () => {
        assertFiring([...others, ...cluster('eu', vanishing, vanishing, vanishing)], 'TargetsMissing')
      })
    })

  const node = (instance: string, metrics: Readonly<Record<string, string>>): Series[] =>
    target(`job="grapevine",instance="${instance}"`, metrics)

  it('tells clusters apart by any label when it counts members', () => {
    assertFiring(
      ['eu', 'us'].flatMap(name => target(`job="mqtt",region="${name}",instance="${name}"`, healthy(1))),
    )
  })

  it('reports that Grapevine has never had a target', () => {
    assertFiring(target('job="shop",instance="shop"', { up: steady(1) }), 'TargetsMissing')
  })

  it('reports targets that have never responded', () => {
    assertFiring(
      [
        ...target('job="iot/grapevine",instance="a"', { up: steady(0) }),
        ...target('job="mqtt-nodes",container="grapevine",instance="b"', { up: steady(0) }),
        ...target('job="grapevine-us",instance="c"', { up: steady(0) }),
        ...target('job="grapevine-us",instance="d"', healthy(2)),
      ],
      ...['a', 'b', 'c'].map(instance => `NodeDown instance="${instance}"`),
    )
  })

  it('reports a dead node that has also vanished from service discovery', () => {
    const warning = { 'grapevine_health_warnings kind="node-down"': changing(0, 1) }
    assertFiring(
      [...node('a', { ...survivor, ...warning }), ...node('b', survivor), ...node('c', vanishing)],
      'MemberMissing instance="a"',
    )
  })

  it('reports a crash loop, also between two starts, but not planned restarts', () => {
    const restarts = { ...healthy(3), process_start_time_seconds: `0+60x${MINUTES}` }
    assertFiring(
      [
        ...node('planned', { ...restarts, grapevine_recent_crashes: steady(0) }),
        ...node('crashing', { ...healthy(3), 'grapevine_health_warnings kind="crash-loop"': '1+0x16 stale' }),
      ],
      'NodeCrashLooping instance="crashing"',
    )
  })

  function queue(name: string, consumers: number, isUnconsumed: boolean, fill: number, during = steady) {
    const values = {
      backlog_messages: 5,
      active_consumers: consumers,
      unconsumed: Number(isUnconsumed),
      fill_ratio: fill,
    }
    return Object.fromEntries(
      Object.entries(values).map(([metric, value]) => [
        `grapevine_queue_${metric} queue="${name}"`,
        during(value),
      ]),
    )
  }

  it('names unconsumed and nearly full queues, and spares streams and dead-letter queues', () => {
    const current = healthy(3)
    assertFiring(
      [
        ...node('a', { ...current, ...queue('orders', 0, true, 0.1), ...queue('log', 0, false, 1) }),
        ...node('b', { ...current, ...queue('orders', 0, true, 0.1), ...queue('mail', 1, false, 0.9) }),
      ],
      'QueueIdle queue="orders"',
      'QueueNearlyFull queue="mail"',
    )
  })

  it('keeps the alert for an unconsumed queue when its partition moves to another node', () => {
    assertFiring(
      [
        ...node('a', { ...healthy(2), ...queue('orders', 0, true, 0.1, value => `${value}+0x14 stale`) }),
        ...node('b', { ...healthy(2), ...queue('orders', 0, true, 0.1, value => `_x15 ${value}+0x5`) }),
      ],
      'QueueIdle queue="orders"',
    )
  })

  it('shows a dead cluster as dead in Grafana’s tiles, beside a live one', () => {
    const { panels } = JSON.parse(readFileSync(join(monitoring, 'dashboard.json'), 'utf8')) as Dashboard
    const load = (values: string) => ({
      grapevine_mqtt_connections: values,
      grapevine_mqtt_publishes_received_total: values,
    })
    const input = [
      ...target('job="eu",instance="a"', {
        up: '1+0x18 0 0',
        grapevine_cluster_members: '1+0x18 stale',
        ...load('1+60x18 stale'),
      }),
      ...target('job="us",instance="b"', { ...healthy(1), ...load(`1+60x${MINUTES}`) }),
    ]
    const tiles = {
      'Cluster members': 0,
      'Nodes down': 1,
      'Clients connected': 0,
      'Messages from clients': 0,
    }
    for (const [title, value] of Object.entries(tiles)) {
      const [query] = panels.find(panel => panel.title === title)?.targets ?? []
      assert.equal(query?.instant, true, title)
      const expr = query.expr
        .replaceAll('$job', 'eu')
        .replaceAll(/\$(namespace|cluster)/g, '.*')
        .replaceAll('$__rate_interval', '5m')
      assertQuery(input, expr, [{ labels: '{}', value }])
    }
  })

  it('shows the share of local messages, and no value instead of NaN while the cluster is idle', () => {
    const { panels } = JSON.parse(readFileSync(join(monitoring, 'dashboard.json'), 'utf8')) as Dashboard
    const [query] = panels.find(panel => panel.title === 'Local messages')?.targets ?? []
    const expr = query!.expr.replaceAll('$__rate_interval', '5m').replaceAll(/\$\w+/g, '.*')
    const publishing = (all: number, crossNode: number): Series[] =>
      target('job="eu",instance="a"', {
        ...healthy(3),
        grapevine_routing_publications_total: `0+${all}x${MINUTES}`,
        grapevine_routing_cross_node_publications_total: `0+${crossNode}x${MINUTES}`,
      })
    assertQuery(publishing(240, 60), expr, [{ labels: '{}', value: 0.75 }])
    assertQuery(publishing(0, 0), expr, [])
  })
})
