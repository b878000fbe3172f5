import { createMetricsRegistry } from '../../observability/metrics-registry.ts'
import { StatsHistory } from '../../observability/stats-history.ts'
import type { NodeStatusSource } from '../../schemas/admin/node-status.ts'
import { mergeHistories, statsOps } from '../../schemas/admin/stats.ts'
import { statusOps, type NodeStatusView } from '../../schemas/admin/status.ts'
import type { AdminApi } from '../admin-api.ts'
import { anyToken, type AdminTokens } from '../callers.ts'
import { openApiDocument } from '../openapi-document.ts'

/** A condition that `/api/v1/status` lists among its checks, but that has no bearing on `/ready`. */
export interface StatusWarning {
  readonly name: string
  readonly detail: string
}

interface Ports extends AdminTokens {
  readonly source: NodeStatusSource
  readonly warnings?: () => readonly StatusWarning[]
  readonly tlsListeners?: () => NodeStatusView['tlsListeners']
}

export function addStatusRoutes(api: AdminApi, ports: Ports): void {
  const { source, warnings = () => [] } = ports
  const metrics = createMetricsRegistry(source)
  const stats = new StatsHistory(source.metrics())
  api.server.addHook('onClose', async () => {
    metrics.close()
    stats.close()
  })
  api.serve(statusOps, {
    health: () => ({ status: 'ok' }),
    ready(_, { caller, reply }) {
      const checks = source.readiness()
      const ready = checks.every(({ ok }) => ok)
      if (!ready) void reply.code(503)
      return { ready, checks: caller === undefined ? [] : checks }
    },
    cluster: () => source.clusterStatus(),
    metrics(_, { reply }) {
      void reply.type(metrics.contentType)
      return metrics.text()
    },
    show() {
      const checks = [...source.readiness(), ...warnings().map(one => ({ ...one, ok: true, warns: true }))]
      return {
        ready: checks.every(({ ok }) => ok),
        checks,
        cluster: source.clusterStatus(),
        tlsListeners: ports.tlsListeners?.(),
      }
    },
    whoami: (_, { caller }) => caller!,
    openApi: () => openApiDocument(api.operations, anyToken(ports) !== undefined),
  })
  api.serve(statsOps, {
    here({ range }) {
      const { received, sent } = stats.ranges['10m'].series()
      const rates = { received: received.at(-1) ?? 0, sent: sent.at(-1) ?? 0 }
      const nodes = [{ nodeId: api.nodeId, ...stats.process, ...rates }]
      const { intervalMs } = stats.ranges[range]
      return { nodes, intervalMs, history: stats.ranges[range].series(), silent: [], outdated: [] }
    },
    async show({ range }, { ask }) {
      const { views, silent, outdated } = await ask(statsOps.here, { range })
      const { intervalMs } = stats.ranges[range]
      // Releases before 0.4.0 ignore the range.
      const usable = views.filter(view => view.intervalMs === intervalMs)
      outdated.push(...views.filter(view => !usable.includes(view)).map(({ nodeId }) => nodeId))
      const nodes = usable.flatMap(view => view.nodes)
      return { nodes, intervalMs, history: mergeHistories(usable), silent, outdated }
    },
  })
}
