import type { CapacityPlan } from './capacity-plan.ts'
import { bytesPerRetained } from './retained-load.ts'

export interface RequiredSetting {
  readonly key: string
  readonly default: number
  readonly required: number
}

/** Returns the configuration keys whose defaults are too low for the workload, also after the failure of one node. */
export function requiredSettings({ asked, workload, memory }: CapacityPlan): RequiredSetting[] {
  const retained = asked.clients * asked.retainedPerClient
  const connected = (asked.clients * (1 - memory.offlineShare)) / (asked.nodes - 1)
  return [
    { key: 'node.workers', default: 1, required: asked.workers },
    { key: 'mqtt.connectionsMax', default: 1_000_000, required: Math.ceil(connected) },
    { key: 'retained.messagesMax', default: 1_000_000, required: Math.ceil(retained) },
    {
      key: 'retained.bytesMax',
      default: 2 ** 30,
      required: Math.ceil(retained * bytesPerRetained(workload)),
    },
    { key: 'queues.sessionBytesMax', default: 2 ** 24, required: asked.queuedMessages * asked.messageBytes },
  ].filter(setting => setting.required > setting.default)
}
