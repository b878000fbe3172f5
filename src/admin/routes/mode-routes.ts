import type { NodeControl } from '../../../core/ports/operator/node-control.ts'
import { modeAnswerSchema, modeRequestSchema, modeStatusSchema, modeStatusView } from './mode-schemas.ts'
import { sendError } from '../route-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const ADVICE = {
  busy: 'wait until it has ended (grapevine mode get), then retry',
  quota: 'raise the quota of the coordination store, or stay with gossip',
  joining: 'retry when the node is ready',
} as const

/** Adds the routes that show and switch how subscription changes propagate. */
export function addModeRoutes(api: AdminApi, control: Pick<NodeControl, 'mode' | 'setMode'>): void {
  api.get(
    '/api/v1/mode',
    'Show the subscription mode and the progress of a switch',
    { response: modeStatusSchema },
    () => modeStatusView(api.nodeId(), control.mode()),
  )
  api.post(
    '/api/v1/mode',
    'Start switching the subscription mode of the whole cluster',
    { body: modeRequestSchema, response: modeAnswerSchema, statuses: [200, 202] },
    async ({ body: { mode } }, reply) => {
      const answer = await control.setMode(mode)
      if (!answer.isAccepted) {
        const message = `${answer.detail}; ${ADVICE[answer.refusal]}`
        return sendError(reply, 'MODE_REFUSED', message)
      }
      const { isChange: change, epoch } = answer
      return reply.code(change ? 202 : 200).send({ nodeId: api.nodeId(), to: mode, change, epoch })
    },
  )
}
