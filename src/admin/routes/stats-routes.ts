import type { StatsHistory } from '../../observability/stats-history.ts'
import type { NodeStatusSource } from '../../schemas/admin/node-status.ts'
import { mergeHistories, statsOps } from '../../schemas/admin/stats.ts'
import type { AdminApi } from '../admin-api.ts'
import type { HistoryBackups } from '../history-backups.ts'

interface Ports {
  readonly source: NodeStatusSource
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
      return { nodes, intervalMs, history: stats.ranges[range].series(), backups, silent: [], outdated: [] }
    },
    async show({ range }, { ask }) {
      const { views, silent, outdated } = await ask(statsOps.here, { range })
      const { intervalMs } = stats.ranges[range]
      // Releases before 0.4.0 ignore the range.
      const usable = views.filter(view => view.intervalMs === intervalMs)
      outdated.push(...views.filter(view => !usable.includes(view)).map(({ nodeId }) => nodeId))
      const nodes = usable.flatMap(view => view.nodes)
      const offered = usable.flatMap(({ backups = [] }) => backups)
      const history = mergeHistories([...usable, ...historyBackups.select(offered, silent)])
      return { nodes, intervalMs, history, silent, outdated }
    },
  })
}
