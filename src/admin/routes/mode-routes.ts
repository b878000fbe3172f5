import { modeOps, totalLoad } from '../../schemas/admin/mode.ts'
import type { NodeControl } from '../../schemas/admin/node-control.ts'
import type { NodeStatusSource } from '../../schemas/admin/node-status.ts'
import type { AdminApi } from '../admin-api.ts'
import { refuse } from '../admin-error.ts'
import { estimateSwitch } from '../mode-estimate.ts'

const ADVICE = {
  busy: 'wait until it has ended (grapevine mode get), then retry',
  quota: 'raise the quota of the coordination store, or stay with gossip',
  joining: 'retry when the node is ready',
} as const

interface Ports {
  readonly source: NodeStatusSource
  readonly control: NodeControl
  /** Reads the quota from etcd's metrics. Never rejects. */
  readonly etcdQuota?: () => Promise<number | undefined>
}

export function addModeRoutes(api: AdminApi, { source, control, etcdQuota }: Ports): void {
  api.serve(modeOps, {
    show() {
      const { current, ...status } = control.mode()
      return { ...status, switch: current }
    },
    async set({ mode }, { reply }) {
      const answer = await control.setMode(mode)
      if (!answer.isAccepted) refuse('MODE_REFUSED', `${answer.detail}; ${ADVICE[answer.refusal]}`)
      if (answer.isChange) void reply.code(202)
      return { to: mode, change: answer.isChange, epoch: answer.epoch }
    },
    load: () => ({ members: 1, ...control.etcdModeLoad() }),
    async estimate({ to }, { ask }) {
      const { members, gone = [] } = source.clusterStatus()
      const failingOver = members.filter(({ standIn }) => standIn !== undefined)
      const down = [...new Set([...gone, ...failingOver].map(({ nodeId }) => nodeId))]
      const [{ views, silent, outdated }, check, exportedQuotaBytes] = await Promise.all([
        ask(modeOps.load, {}),
        control.checkMode(to),
        etcdQuota?.(),
      ])
      const missing = { silent, outdated, down }
      const { mode } = control.mode()
      return estimateSwitch({ ...check, mode, to, load: totalLoad(views), missing, exportedQuotaBytes })
    },
  })
}
