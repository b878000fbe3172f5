import { clusterWarnings } from '../../health/cluster-warnings.ts'
import { healthMetrics } from '../../health/health-metrics.ts'
import { checkFindings } from '../../health/health-report.ts'
import type { WarningKind } from '../../health/warning-kinds.ts'
import type { HealthReport } from '../../schemas/admin/health.ts'
import { createMetricsRegistry } from '../../observability/metrics-registry.ts'
import { statusOps, type NodeStatusView } from '../../schemas/admin/status.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import type { Callers } from '../callers.ts'
import { openApiDocument } from '../openapi-document.ts'

/** A condition that `/api/v1/status` lists among its checks, but that has no bearing on `/ready`. */
export interface StatusWarning {
  readonly name: string
  /** Default: `configuration`. */
  readonly kind?: WarningKind
  readonly detail: string
}

export interface StatusPorts extends NodePorts {
  readonly callers: Callers
  readonly warnings?: () => readonly StatusWarning[]
  readonly tlsListeners?: () => NodeStatusView['tlsListeners']
}

function warningChecks({ warnings }: StatusPorts): NodeStatusView['checks'] {
  return (warnings?.() ?? []).map(warning => ({ ...warning, ok: true, warns: true }))
}

/** Returns the broker's health report, with the warnings about this member's files and configuration. */
export function ownReport(ports: StatusPorts): HealthReport {
  const report = ports.source.healthReport()
  return { ...report, findings: [...report.findings, ...checkFindings(warningChecks(ports))] }
}

export function addStatusRoutes(api: AdminApi, ports: StatusPorts): void {
  const { source } = ports
  const knownWarnings = () =>
    clusterWarnings({ cluster: source.clusterStatus(), reports: [ownReport(ports)] })
  const metrics = createMetricsRegistry({
    metrics: () => [...source.metrics(), ...healthMetrics(knownWarnings())],
  })
  api.server.addHook('onClose', async () => metrics.close())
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
      const checks = [...source.readiness(), ...warningChecks(ports)]
      return {
        ready: checks.every(({ ok }) => ok),
        checks,
        cluster: source.clusterStatus(),
        tlsListeners: ports.tlsListeners?.(),
      }
    },
    whoami: (_, { caller }) => caller!,
    openApi: () => openApiDocument(api.operations, ports.callers.requiresToken),
  })
}
