import { addBanRoutes } from './routes/ban-routes.ts'
import { addClusterRoutes } from './routes/cluster-routes.ts'
import { addConnectorRoutes } from './routes/connector-routes.ts'
import { addDirectoryRoutes } from './routes/directory-routes.ts'
import { addHealthRoutes } from './routes/health-routes.ts'
import { addHistoryRoutes } from './routes/history-routes.ts'
import { addLossRoutes } from './routes/loss-routes.ts'
import { addMessageRoutes } from './routes/message-routes.ts'
import { addModeRoutes } from './routes/mode-routes.ts'
import { addNodeSettingRoutes } from './routes/node-setting-routes.ts'
import { addQueueRoutes } from './routes/queue-routes.ts'
import { addRecoveryRoutes } from './routes/recovery-routes.ts'
import { addRoutingRoutes } from './routes/routing-routes.ts'
import { addRuleRoutes } from './routes/rule-routes.ts'
import { addSessionRoutes } from './routes/session-routes.ts'
import { addStatsRoutes } from './routes/stats-routes.ts'
import { addStatusRoutes } from './routes/status-routes.ts'
import { addTopicRoutes } from './routes/topic-routes.ts'
import { addTraceRoutes } from './routes/trace-routes.ts'

/** Each function serves a group of operations, and declares any ports that it needs besides `NodePorts`. */
export const ROUTES = [
  addStatusRoutes,
  addHealthRoutes,
  addStatsRoutes,
  addNodeSettingRoutes,
  addClusterRoutes,
  addModeRoutes,
  addRecoveryRoutes,
  addSessionRoutes,
  addHistoryRoutes,
  addLossRoutes,
  addBanRoutes,
  addRoutingRoutes,
  addTraceRoutes,
  addMessageRoutes,
  addTopicRoutes,
  addQueueRoutes,
  addConnectorRoutes,
  addRuleRoutes,
  addDirectoryRoutes,
] as const

/** The ports of all routes together. */
export type RoutePorts = (typeof ROUTES)[number] extends (api: never, ports: infer Ports) => void
  ? Ports
  : never
