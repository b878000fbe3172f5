import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtemp, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { parseAllDocuments } from 'yaml'
import { helm } from '../../scripts/deploy-tools.ts'
import { labPorts } from '../faults/cluster-lab.ts'
import { LoadedCluster } from '../faults/loaded-cluster.ts'
import { NetworkLab } from '../support/network-lab.ts'

const root = join(import.meta.dirname, '../..')
const TOKEN = 'the-token-of-the-secret'

/** The parts of the rendered pod that a kubelet acts on. */
interface Pod {
  /** The node's configuration file. */
  readonly config: Readonly<Record<string, object>>
  readonly preStop: readonly string[]
  readonly graceMs: number
}

interface Manifest {
  readonly kind: string
  readonly data: { readonly 'node.yaml': string }
  readonly spec: {
    readonly template: {
      readonly spec: {
        readonly terminationGracePeriodSeconds: number
        readonly containers: readonly [
          { readonly lifecycle: { readonly preStop: { readonly exec: { readonly command: string[] } } } },
        ]
      }
    }
  }
}

/** Renders the Helm chart and returns its pod, or undefined if Helm is unavailable and there is no Go to build it. */
async function renderedPod(): Promise<Pod | undefined> {
  const [program, ...args] = helm()?.command ?? []
  if (program === undefined) return undefined
  const ports = Object.entries(labPorts).map(([section, port]) => `config.${section}.port=${port}`)
  const values = [
    'config.auth.anonymous=true',
    'config.coordination.etcd.endpoints={http://etcd:2379}',
    ...ports,
  ]
  const { stdout } = await promisify(execFile)(program, [
    ...args,
    'template',
    'grapevine',
    join(root, 'deploy/helm/grapevine'),
    ...values.flatMap(value => ['--set', value]),
  ])
  const manifests = parseAllDocuments(stdout).map(document => document.toJS() as Manifest)
  const find = (kind: string): Manifest =>
    manifests.find(manifest => manifest.kind === kind) ?? assert.fail(kind)
  const { terminationGracePeriodSeconds, containers } = find('StatefulSet').spec.template.spec
  const [file] = parseAllDocuments(find('ConfigMap').data['node.yaml'])
  // The lab provides its own etcd.
  const { coordination: _, ...config } = file?.toJS() as Record<string, object>
  return {
    config: { ...config, admin: { ...config['admin'], token: TOKEN } },
    preStop: containers[0].lifecycle.preStop.exec.command,
    graceMs: terminationGracePeriodSeconds * 1000,
  }
}

describe('pods of the Helm chart, on separate hosts and under load @soak', function () {
  this.timeout(600_000)
  let pod: Pod
  let programs: string
  let cluster: LoadedCluster

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    const rendered = missing === undefined ? await renderedPod() : undefined
    if (rendered === undefined) {
      console.warn(`      ${missing ?? 'this needs Helm, or Go to build it'}`)
      this.skip()
    }
    pod = rendered
    // Puts `grapevine` on the PATH, as the image does.
    programs = await mkdtemp(join(tmpdir(), 'grapevine-programs-'))
    await symlink(join(root, 'bin/grapevine.js'), join(programs, 'grapevine'))
  })
  after(async () => {
    if (programs !== undefined) await rm(programs, { recursive: true })
  })

  beforeEach(async () => {
    cluster = await LoadedCluster.start({}, pod.config)
    await cluster.connectAll()
    await cluster.progress(100)
  })
  afterEach(async function () {
    await cluster.close(this.currentTest?.state === 'failed')
  })

  /** Runs the pod's preStop hook. Its scale-in check fails outside Kubernetes, so the hook drains as it does on scale-in. */
  const preStop = (nodeId: string): Promise<number | null> => {
    const path = [programs, dirname(process.execPath), process.env['PATH']].join(delimiter)
    return cluster.lab.run(nodeId, ['env', `PATH=${path}`, `GRAPEVINE_ADMIN__TOKEN=${TOKEN}`, ...pod.preStop])
  }

  /** Returns a function that maps a client number to its usual node, or to the next node if the usual one is `nodeId`. */
  const without = (nodeId: string) => (client: number) => {
    const own = `n${client % 3}`
    return own === nodeId ? `n${(client + 1) % 3}` : own
  }

  it('restart one at a time without the preStop drain, and lose nothing', async () => {
    for (const nodeId of cluster.nodeIds.toReversed()) {
      assert.equal(await cluster.lab.stop(nodeId), 0)
      await cluster.lab.startNode(nodeId)
      await cluster.connectAll()
      await cluster.progress(100)
    }
    await cluster.assertDeliveries({ isOrderKept: false })
  })

  it('drain one at a time within their grace period, without losing messages', async () => {
    for (const nodeId of cluster.nodeIds.toReversed()) {
      const startedMs = performance.now()
      const drained = preStop(nodeId)
      await cluster.connectAll(without(nodeId))
      assert.equal(await drained, 0)
      assert.equal(await cluster.lab.stop(nodeId), 0)
      assert.ok(performance.now() - startedMs < pod.graceMs)
      await cluster.lab.startNode(nodeId)
      await cluster.connectAll()
      await cluster.progress(100)
    }
    await cluster.assertDeliveries({ isOrderKept: false })
  })

  it('lose nothing when one is killed during its drain, as at the end of a grace period', async () => {
    const drained = preStop('n1')
    await cluster.progress(50)
    await cluster.kill('n1')
    assert.notEqual(await drained, 0)
    await cluster.lab.startNode('n1')
    await cluster.connectAll()
    await cluster.assertDeliveries({ isOrderKept: false })
  })

  it('terminate quickly when all are deleted at once, and lose no messages', async () => {
    const { lab, nodeIds } = cluster
    const startedMs = performance.now()
    await Promise.all(nodeIds.map(preStop))
    await Promise.all(nodeIds.map(nodeId => lab.stop(nodeId)))
    assert.ok(performance.now() - startedMs < pod.graceMs / 4)
    await Promise.all(nodeIds.map(nodeId => lab.startNode(nodeId)))
    await cluster.connectAll()
    await cluster.assertDeliveries({ isOrderKept: false })
  })
})
