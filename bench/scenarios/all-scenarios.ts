import { codecScenario, matchScenarios } from '../calls/calls-scenarios.ts'
import { connackScenario } from '../coordination/connack-scenario.ts'
import { claimsScenario } from '../coordination/coordination-scenarios.ts'
import { takeoverScenarios } from '../coordination/takeover-scenarios.ts'
import { queueReplicationScenario } from '../mesh/queue-replication-scenario.ts'
import { forwardScenarios } from '../mesh/forward-scenarios.ts'
import { clusterScenarios } from '../devices/cluster-scenarios.ts'
import { productionScenario } from '../devices/production-scenario.ts'
import { tlsScenario } from '../devices/tls-scenario.ts'
import { workerCountsScenario } from '../devices/worker-counts-scenario.ts'
import { liveFleetScenarios } from '../live-fleet/live-fleet-scenarios.ts'
import { spreadScenarios } from '../mesh/spread-scenarios.ts'
import { reconnectScenarios } from '../scale/reconnect-scenarios.ts'
import { replayScenarios } from '../scale/replay-scenarios.ts'
import { retainedScenarios } from '../scale/retained-scenarios.ts'
import { workerIndexScenario } from '../scale/worker-index-scenario.ts'
import { workerReaderScenario } from '../scale/worker-reader-scenario.ts'
import { workerShareScenario } from '../scale/worker-share-scenario.ts'
import { workerSoakScenario } from '../scale/worker-soak-scenario.ts'
import { accessScenarios } from './access-scenarios.ts'
import { backlogScenarios } from './backlog-scenarios.ts'
import { deviceScenarios } from '../devices/device-scenarios.ts'
import { bridgeScenarios } from './bridge-scenarios.ts'
import { flowScenarios } from './flow-scenarios.ts'
import { idleMemoryScenarios } from './idle-memory-scenario.ts'
import { pipelineScenarios } from './pipeline-scenarios.ts'
import { receiptScenarios } from './receipt-scenarios.ts'
import { queueScenarios } from './queue-scenarios.ts'
import type { Scenario } from './scenario.ts'
import { sinkScenarios } from './sink-scenarios.ts'
import { userStoreScenarios } from './user-store-scenarios.ts'
import { workerScenarios } from './worker-scenarios.ts'

/** Every scenario, in the order in which they run and are reported. */
export const allScenarios: readonly Scenario[] = [
  tlsScenario,
  ...deviceScenarios,
  productionScenario,
  ...clusterScenarios,
  ...liveFleetScenarios,
  ...reconnectScenarios,
  ...retainedScenarios,
  ...replayScenarios,
  workerShareScenario,
  workerSoakScenario,
  workerReaderScenario,
  workerIndexScenario,
  ...flowScenarios,
  ...idleMemoryScenarios,
  ...backlogScenarios,
  ...accessScenarios,
  ...pipelineScenarios,
  ...receiptScenarios,
  ...userStoreScenarios,
  ...workerScenarios,
  workerCountsScenario,
  ...queueScenarios,
  ...bridgeScenarios,
  ...sinkScenarios,
  codecScenario,
  claimsScenario,
  connackScenario,
  ...takeoverScenarios,
  ...forwardScenarios,
  queueReplicationScenario,
  ...matchScenarios,
  ...spreadScenarios,
]
