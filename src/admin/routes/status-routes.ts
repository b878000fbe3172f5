import { createMetricsRegistry } from '../../observability/metrics-registry.ts'
import { STATS_INTERVAL_MS, StatsHistory } from '../../observability/stats-history.ts'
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
    here() {
      const { series: history, process } = stats
      const rates = { received: history.received.at(-1) ?? 0, sent: history.sent.at(-1) ?? 0 }
      const nodes = [{ nodeId: api.nodeId, ...process, ...rates }]
      return { nodes, intervalMs: STATS_INTERVAL_MS, history, silent: [], outdated: [] }
    },
    async show(_, { ask }) {
      const { views, silent, outdated } = await ask(statsOps.here, {})
      const nodes = views.flatMap(view => view.nodes)
      return { nodes, intervalMs: STATS_INTERVAL_MS, history: mergeHistories(views), silent, outdated }
    },
  })
}
