import { workersPerIndex, type CapacityPlan } from './capacity-plan.ts'
import { bytesPerRetained } from './retained-load.ts'

export interface RequiredSetting {
  readonly key: string
  /** Null for a key that is unset by default, and must be set to at most `required`. */
  readonly default: number | null
  readonly required: number
}

/** Returns the configuration keys whose defaults are too low for the workload, also after the failure of one node. */
export function requiredSettings(plan: CapacityPlan): RequiredSetting[] {
  const { asked, workload, memory } = plan
  const sharers = workersPerIndex(plan)
  // Workers stop sharing their index near a limit.
  const headroom = sharers > 1 ? 1.25 : 1
  const retained = headroom * asked.clients * asked.retainedPerClient
  const connected = (asked.clients * (1 - memory.offlineShare)) / (asked.nodes - 1)
  const tooLow = [
    { key: 'node.workers', default: 1, required: asked.workers },
    { key: 'mqtt.connectionsMax', default: 1_000_000, required: Math.ceil(connected) },
    { key: 'retained.messagesMax', default: 1_000_000, required: Math.ceil(retained) },
    {
      key: 'retained.bytesMax',
      default: 2 ** 30,
      required: Math.ceil(retained * bytesPerRetained(workload, sharers)),
    },
    { key: 'queues.sessionBytesMax', default: 2 ** 24, required: asked.queuedMessages * asked.messageBytes },
  ].filter(setting => setting.required > setting.default)
  const sharing = {
    key: 'retained.sharedIndexMessagesMin',
    default: null,
    required: Math.floor(retained / headroom),
  }
  return sharers > 1 ? [...tooLow, sharing] : tooLow
}
