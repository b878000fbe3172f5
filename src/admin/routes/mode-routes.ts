import type { ModeRefusal, SubscriptionMode } from '../../../core/ports/subscription-mode.ts'
import { modeOps, totalLoad } from '../../schemas/admin/mode.ts'
import type { AdminApi, ClusterRequest, NodePorts } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'
import { failedNodes } from '../cluster-listing.ts'
import { estimateSwitch, type SwitchEstimate } from '../mode-estimate.ts'

const ADVICE = {
  busy: 'wait until it has ended (grapevine mode get), then retry',
  quota:
    'raise the quota of the coordination store, stay with gossip, or override the estimate with "grapevine mode set etcd --force"',
  full: 'raise the quota of the coordination store, wait for its next compaction, or stay with gossip',
  alarm:
    'retry when the alarm has ended; after NOSPACE, an external etcd needs "etcdctl compact", "etcdctl defrag" and "etcdctl alarm disarm"',
  joining: 'retry when the node is ready',
} as const

export function addModeRoutes(api: AdminApi, { source, control }: NodePorts): void {
  async function estimateOf(to: SubscriptionMode, { ask }: ClusterRequest): Promise<SwitchEstimate> {
    const down = [...new Set(failedNodes(source.clusterStatus()))]
    const [{ views, unresponsive, outdated }, check] = await Promise.all([
      ask(modeOps.load, {}),
      control.checkMode(to),
    ])
    const missing = { unresponsive, outdated, down }
    const { mode, current } = control.mode()
    const isSwitching = current !== undefined
    return estimateSwitch({ ...check, mode, to, isSwitching, load: totalLoad(views), missing })
  }

  api.serve(modeOps, {
    show() {
      const { current, ...status } = control.mode()
      return { ...status, switch: current }
    },
    async set({ mode, force = false }, request) {
      if (mode === 'etcd' && !force) {
        const { refusal } = await estimateOf(mode, request)
        // `setMode` checks everything else, against the store instead of this member's cached record.
        if (refusal?.refusal === 'quota') refuseSwitch(refusal)
      }
      const answer = await control.setMode(mode, force)
      if (!answer.isAccepted) refuseSwitch(answer)
      if (answer.isChange) void request.reply.code(202)
      return { to: mode, change: answer.isChange, epoch: answer.epoch }
    },
    load: () => ({ members: 1, ...control.etcdModeLoad() }),
    async estimate({ to }, request) {
      const { refusal, ...estimate } = await estimateOf(to, request)
      return { ...estimate, refusal: refusal?.detail ?? null }
    },
  })
}

function refuseSwitch({ refusal, detail }: ModeRefusal): never {
  refuse('MODE_REFUSED', `${detail}; ${ADVICE[refusal]}`)
}
