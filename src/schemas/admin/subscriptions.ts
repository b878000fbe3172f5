import { z } from 'zod'
import { fullClientId, fullFilter, localClientId, localFilter } from '../../../core/directory/tenant-names.ts'
import { qosSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

const subscribedSchema = z
  .object({
    nodeId: z.string().describe('The node or worker that owns the session.'),
    clientId: z.string(),
    filter: z.string(),
    qos: qosSchema.describe('The granted QoS.'),
    connected: z.boolean().describe('Whether the client was connected.'),
    retainedSkipped: z
      .boolean()
      .describe(
        'Whether queueing the retained messages for an offline session ended early, as when its queue is full.',
      ),
  })
  .describe('The subscription, which is stored and routed.')

export type SubscribedView = z.output<typeof subscribedSchema>

export const subscriptionOps = {
  subscribe: operation('POST /api/v1/session/subscriptions', {
    summary: 'Subscribe a session on any node, with the permissions of its client',
    scope: 'owner',
    tenant: {
      names: { clientId: fullClientId, filter: fullFilter },
      others: ['qos'],
      response: { clientId: localClientId, filter: localFilter },
    },
    body: z.strictObject({
      clientId: z.string().min(1),
      filter: z.string().min(1).describe('A topic filter, a shared subscription or a queue.'),
      qos: qosSchema.default(1),
    }),
    response: subscribedSchema,
    timeoutMs: 15_000,
  }),
}
