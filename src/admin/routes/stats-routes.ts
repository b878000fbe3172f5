import type { StatsHistory } from '../../observability/stats-history.ts'
import { mergeHistories, statsOps } from '../../schemas/admin/stats.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import type { HistoryBackups } from '../history-backups.ts'

interface Ports extends NodePorts {
  readonly stats: StatsHistory
  readonly historyBackups: HistoryBackups
}

export function addStatsRoutes(api: AdminApi, { source, stats, historyBackups }: Ports): void {
  api.serve(statsOps, {
    here({ range }) {
      const { received, sent } = stats.ranges['10m'].series()
      const rates = { received: received.at(-1) ?? 0, sent: sent.at(-1) ?? 0 }
      const nodes = [{ nodeId: api.nodeId, ...stats.process, ...rates }]
      const { intervalMs } = stats.ranges[range]
      const unlinked = source.clusterStatus().members.flatMap(({ nodeId, linkUp }) => (linkUp ? [] : nodeId))
      const backups = historyBackups.departed(range, unlinked, performance.now())
      return {
        nodes,
        intervalMs,
        history: stats.ranges[range].series(),
        backups,
        unresponsive: [],
        outdated: [],
      }
    },
    async show({ range }, { ask }) {
      const { views, unresponsive, outdated } = await ask(statsOps.here, { range })
      const { intervalMs } = stats.ranges[range]
      const nodes = views.flatMap(view => view.nodes)
      const offered = views.flatMap(({ backups = [] }) => backups)
      const history = mergeHistories([...views, ...historyBackups.select(offered, unresponsive)])
      return { nodes, intervalMs, history, unresponsive, outdated }
    },
  })
}
