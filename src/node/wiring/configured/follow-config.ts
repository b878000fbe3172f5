import type { AskMembers } from '../../../admin/ask-members.ts'
import { queueOps } from '../../../schemas/admin/queues.ts'
import type { BrokerNode } from '../../broker-node.ts'
import { declaredFile } from '../../data-dir.ts'
import type { Startup } from '../startup.ts'
import { ConfigFollower } from './config-follower.ts'
import { configuredQueuesOf } from './queue-definitions.ts'

/** Adds a `ConfigFollower` to a broker that has not started yet. `ask` is called only after the start. */
export function followConfig(
  { config, components: { worker }, ports }: Startup,
  broker: BrokerNode,
  ask: () => AskMembers,
): ConfigFollower {
  const reportsDrift = worker === undefined || worker.workers[0] === config.node.id
  const follower = new ConfigFollower(
    { queues: configuredQueuesOf(config), rules: config.rules, reportsDrift },
    {
      ...ports,
      features: broker.features,
      record: declaredFile(config.node.dataDir),
      partitions: async () => (await ask()(queueOps.here, {})).views.flatMap(({ queues }) => queues),
    },
  )
  broker.addFeature(follower)
  return follower
}
