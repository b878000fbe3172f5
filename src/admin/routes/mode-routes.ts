import type { FastifyInstance } from 'fastify'
import type { NodeControl } from '../../../core/ports/operator/node-control.ts'
import {
  modeAnswerSchema,
  modeRequestSchema,
  modeStatusSchema,
  modeStatusView,
  type ModeRequest,
} from './mode-schemas.ts'
import { routeSpec, sendError } from '../route-schemas.ts'

const ADVICE = {
  busy: 'wait until it has ended (grapevine mode get), then retry',
  quota: 'raise the quota of the coordination store, or stay with gossip',
  joining: 'retry when the node is ready',
} as const

/** Adds the routes that show and switch how subscription changes propagate. */
export function addModeRoutes(
  app: FastifyInstance,
  nodeId: () => string,
  control: Pick<NodeControl, 'mode' | 'setMode'>,
): void {
  app.get(
    '/api/v1/mode',
    routeSpec('Show the subscription mode and the progress of a switch', { 200: modeStatusSchema }),
    () => modeStatusView(nodeId(), control.mode()),
  )
  app.post<{ Body: ModeRequest }>(
    '/api/v1/mode',
    routeSpec(
      'Start switching the subscription mode of the whole cluster',
      { 200: modeAnswerSchema, 202: modeAnswerSchema },
      { body: modeRequestSchema },
    ),
    async ({ body: { mode } }, reply) => {
      const answer = await control.setMode(mode)
      if (!answer.isAccepted) {
        const message = `${answer.detail}; ${ADVICE[answer.refusal]}`
        return sendError(reply, 'MODE_REFUSED', message)
      }
      const { isChange: change, epoch } = answer
      return reply.code(change ? 202 : 200).send({ nodeId: nodeId(), to: mode, change, epoch })
    },
  )
}
