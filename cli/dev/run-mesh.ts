import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { anyToken } from '../../src/admin/callers.ts'
import { statusOps, type NodeStatusView } from '../../src/schemas/admin/status.ts'
import type { NodeConfig } from '../../src/config/schema.ts'
import type { Logger } from '../../core/ports/logger.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { AdminClient } from '../admin/admin-client.ts'
import { readCa } from '../admin/admin-options.ts'
import { AdminAccessError } from '../admin/connection-errors.ts'
import { nodeLine } from '../views/node-line.ts'
import { withProgress, stopInTime } from '../waiting.ts'
import { untilStopped } from '../process-handlers.ts'
import type { NodeEndpoints, RunningNodes } from '../../src/workers/running-nodes.ts'
import { startPrivateEtcd } from './private-etcd.ts'
import { hasWorkers } from '../../src/workers/former-workers.ts'
import { startNodeProcesses } from '../../src/workers/node-processes.ts'
import { print } from '../io.ts'

const POLL_INTERVAL_MS = 100
const DETAILS_AFTER_MS = 10_000

interface MeshPlan {
  readonly configs: readonly NodeConfig[]
  /** The cluster's data directory. The caller has already locked it, or its parent, and checked that it holds no foreign data. */
  readonly root: string
  /** Whether to start an etcd for this cluster. */
  readonly privateEtcd: boolean
  readonly logger: Logger
}

/**
 * Runs the clusters until a stop is requested, printing their addresses on stdout. Returns the exit code; rejects on
 * failure.
 */
export async function runMesh(
  clusters: readonly Pick<MeshPlan, 'configs' | 'root'>[],
  common: Pick<MeshPlan, 'privateEtcd' | 'logger'>,
): Promise<number> {
  const stopRequest = untilStopped(common.logger)
  const runs = clusters.map(cluster => new MeshRun({ ...cluster, ...common }))
  let isStopping = false
  const stop = async (): Promise<void> => {
    isStopping = true
    await Promise.all(runs.map(run => run.stop()))
  }
  const run = async (): Promise<never> => {
    const failures: Promise<never>[] = []
    for (const [index, cluster] of runs.entries()) {
      if (isStopping) break
      if (runs.length > 1) print(`${clusters[index]?.configs[0]?.node.cluster}:`)
      failures.push((await Promise.race([cluster.start(), ...failures])).failed)
    }
    if (!isStopping) print('mesh ready')
    return await Promise.race(failures)
  }
  try {
    const { fault } = await Promise.race([stopRequest, run()])
    return (await stopInTime('the mesh', stop())) || (fault === undefined ? 0 : 1)
  } catch (error) {
    await stopInTime('the mesh', stop())
    throw error
  }
}

/** One `dev` cluster. `stop` may be called during startup, and shuts down the components started so far in reverse order. */
class MeshRun {
  readonly #plan: MeshPlan
  /** Cleanup steps, run in reverse order. */
  readonly #undo: (() => Promise<void>)[] = []
  #waitingFor = 'the nodes to start'
  #isStopping = false

  constructor(plan: MeshPlan) {
    this.#plan = plan
  }

  /** Resolves when every node is ready and linked to all others. It may settle earlier if `stop` is called. */
  start(): Promise<RunningNodes> {
    return withProgress(() => this.#waitingFor, this.#startAndAwaitLinks())
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    for (let undo = this.#undo.pop(); undo !== undefined; undo = this.#undo.pop()) await undo()
  }

  async #startAndAwaitLinks(): Promise<RunningNodes> {
    const { configs } = this.#plan
    const isEtcd = configs[0]?.coordination.store === 'etcd'
    const haveWorkers = (await Promise.all(configs.map(hasWorkers))).includes(true)
    const mesh = isEtcd || haveWorkers ? await this.#startProcesses(!isEtcd) : await this.#startEmbedded()
    await Promise.race([this.#untilFullyLinked(mesh), mesh.failed])
    return mesh
  }

  async #startEmbedded(): Promise<RunningNodes> {
    const { startEmbeddedMesh } = await import('./embedded-mesh.ts')
    const { configs, root, logger } = this.#plan
    const starting = startEmbeddedMesh(configs, root, logger)
    this.#undo.push(() =>
      starting.then(
        started => started.stop(),
        () => undefined,
      ),
    )
    const mesh = await starting
    if (!this.#isStopping) for (const node of mesh.nodes.values()) print(nodeLine(node))
    return mesh
  }

  async #startProcesses(isEmbedded: boolean): Promise<RunningNodes> {
    const { privateEtcd, logger, root } = this.#plan
    const configs = privateEtcd ? await this.#withPrivateEtcd() : this.#plan.configs
    let coordinationSocket: string | undefined
    if (isEmbedded) {
      const { hostCoordination } = await import('../../src/workers/host-coordination.ts')
      const hosted = await hostCoordination(join(root, 'coordination'))
      this.#undo.push(() => hosted.close())
      coordinationSocket = hosted.socket
    }
    this.#waitingFor = 'every node to listen'
    // Hold the address lines until all nodes listen, to print them in node order. After that, print a restarted node's line at once.
    let held: Map<string, NodeEndpoints> | undefined = new Map()
    const onListening = (node: NodeEndpoints): void => {
      if (this.#isStopping) return
      if (held === undefined) return print(nodeLine(node))
      held.set(node.nodeId, node)
      if (held.size < configs.length) return
      for (const config of configs) print(nodeLine(held.get(config.node.id) ?? node))
      held = undefined
    }
    // Start no nodes if a stop was requested while etcd was starting.
    const mesh = startNodeProcesses({
      orders: this.#isStopping ? [] : configs.map(config => ({ config, coordinationSocket })),
      clock: new SystemClock(),
      logger,
      onListening,
    })
    this.#undo.push(() => mesh.stop())
    return mesh
  }

  async #withPrivateEtcd(): Promise<readonly NodeConfig[]> {
    const { root, logger, configs } = this.#plan
    this.#waitingFor = 'the private etcd to answer'
    const etcd = await startPrivateEtcd(root, new SystemClock(), logger)
    this.#undo.push(() => etcd.stop())
    await etcd.healthy
    return configs.map(config => ({
      ...config,
      coordination: {
        ...config.coordination,
        etcd: { ...config.coordination.etcd, endpoints: [etcd.url] },
      },
    }))
  }

  /** Polls every node's admin API until each is ready and linked to all others, or `stop` is called. */
  async #untilFullyLinked(mesh: RunningNodes): Promise<void> {
    const startedAtMs = performance.now()
    while (!this.#isStopping) {
      const answers = await this.#ask(mesh)
      const gaps = meshGaps(answers)
      if (gaps.length === 0) return
      // List the unready nodes and missing links only if startup is taking unusually long.
      const isLate = performance.now() - startedAtMs > DETAILS_AFTER_MS
      const ready = Array.from(answers.values()).filter(status => status?.ready === true).length
      this.#waitingFor = isLate ? gaps.join(', ') : `the mesh: ${ready} of ${answers.size} nodes are ready`
      await delay(POLL_INTERVAL_MS)
    }
  }

  async #ask(mesh: RunningNodes): Promise<Map<string, NodeStatusView | undefined>> {
    const answers = this.#plan.configs.map(async ({ node: { id }, admin }) => {
      const node = mesh.nodes.get(id)
      return [id, node && (await fetchStatus(node, admin))] as const
    })
    return new Map(await Promise.all(answers))
  }
}

/** Returns undefined if the node does not respond. With HTTPS, it trusts the node's own certificate, and throws if that is not valid. */
function fetchStatus(
  { adminUrl }: NodeEndpoints,
  admin: NodeConfig['admin'],
): Promise<NodeStatusView | undefined> {
  const ca = admin.tls.certFile && readCa('admin.tls.certFile', admin.tls.certFile)
  const url = adminUrl.replace(/\/\/(0\.0\.0\.0|\[::\]):/, '//127.0.0.1:')
  return new AdminClient(url, anyToken(admin), ca).call(statusOps.show).catch((error: unknown) => {
    if (error instanceof AdminAccessError) throw error
    return undefined
  })
}

/** Lists the nodes that do not respond or are not ready, and each ready node's missing links. Empty if the mesh is complete. */
function meshGaps(answers: ReadonlyMap<string, NodeStatusView | undefined>): readonly string[] {
  const gaps: string[] = []
  for (const [nodeId, status] of answers) {
    if (status === undefined) {
      gaps.push(`${nodeId} to answer`)
      continue
    }
    if (!status.ready) {
      const missing = status.checks.filter(check => !check.ok).map(check => `${check.name}: ${check.detail}`)
      gaps.push(`${nodeId} (${missing.join('; ')})`)
      continue
    }
    for (const other of answers.keys()) {
      if (other === nodeId) continue
      const member = status.cluster.members.find(candidate => candidate.nodeId === other)
      if (member === undefined || !member.linkUp) gaps.push(`the link from ${nodeId} to ${other}`)
    }
  }
  return gaps
}
