import { codecScenario, matchScenarios } from '../calls/calls-scenarios.ts'
import { connackScenario } from '../coordination/connack-scenario.ts'
import { coordinationScenarios } from '../coordination/coordination-scenarios.ts'
import { takeoverScenarios } from '../coordination/takeover-scenarios.ts'
import { replicationScenario, queueReplicationScenario } from '../mesh/replication-scenarios.ts'
import { forwardScenarios } from '../mesh/forward-scenarios.ts'
import { natsScenario } from '../mesh/nats-scenario.ts'
import { clusterScenarios } from '../devices/cluster-scenarios.ts'
import { productionScenario } from '../devices/production-scenario.ts'
import { spreadScenarios } from '../mesh/spread-scenarios.ts'
import { transportScenarios } from '../mesh/transport-scenarios.ts'
import { accessScenarios } from './access-scenarios.ts'
import { backlogScenarios } from './backlog-scenarios.ts'
import { deviceScenarios } from '../devices/device-scenarios.ts'
import { bridgeScenarios } from './bridge-scenarios.ts'
import { flowScenarios } from './flow-scenarios.ts'
import { idleMemoryScenarios } from './idle-memory-scenario.ts'
import { pipelineScenarios } from './pipeline-scenarios.ts'
import { queueScenarios } from './queue-scenarios.ts'
import type { Scenario } from './scenario.ts'
import { sinkScenarios } from './sink-scenarios.ts'
import { userStoreScenarios } from './user-store-scenarios.ts'
import { workerScenarios } from './worker-scenarios.ts'

/** Every scenario, in the order in which they run and are reported. */
export const allScenarios: readonly Scenario[] = [
  ...deviceScenarios,
  productionScenario,
  ...clusterScenarios,
  ...flowScenarios,
  ...idleMemoryScenarios,
  ...backlogScenarios,
  ...accessScenarios,
  ...pipelineScenarios,
  ...userStoreScenarios,
  ...workerScenarios,
  ...queueScenarios,
  ...bridgeScenarios,
  ...sinkScenarios,
  codecScenario,
  ...coordinationScenarios,
  connackScenario,
  ...takeoverScenarios,
  ...forwardScenarios,
  natsScenario,
  replicationScenario,
  queueReplicationScenario,
  ...transportScenarios,
  ...matchScenarios,
  ...spreadScenarios,
]
