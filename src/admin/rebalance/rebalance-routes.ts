import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import type { Rebalancing } from '../../../core/ports/operator/rebalancing.ts'
import { sendError } from '../route-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const loadSchema = z
  .object({
    nodeId: z.string().describe('The responding member.'),
    connected: z.number().describe('Connected clients.'),
    offline: z
      .number()
      .describe('Offline sessions, without durable queues and sessions that are migrating away.'),
    workers: z.array(z.string()).describe('All members of the same node; each reports its own counts.'),
  })
  .describe('Current session counts of one member.')

const stepSchema = z.strictObject({
  kind: z
    .enum(['offline', 'connected'])
    .describe('Migrate offline sessions, or disconnect connected clients.'),
  count: z.int().min(1).max(limits.rebalanceStepMax),
  to: z.string().min(1).describe('The emptier node, which must be ready.'),
})

const stepResultSchema = z
  .object({
    nodeId: z.string().describe('The responding member.'),
    done: z.number().describe('Sessions migrated or clients disconnected.'),
  })
  .describe('The result of one rebalance step.')

/** Adds the count and step routes of `grapevine rebalance`. They address one member; workers' responses are not merged. */
export function addRebalanceRoutes(api: AdminApi, rebalancing: Rebalancing): void {
  api.get('/api/v1/rebalance', 'Count the sessions of this member', { response: loadSchema }, () => ({
    nodeId: api.nodeId(),
    ...rebalancing.load(),
  }))
  api.post(
    '/api/v1/rebalance',
    'Migrate some offline sessions of this member to another node, or disconnect some clients',
    { body: stepSchema, response: stepResultSchema },
    async ({ body }, reply) => {
      const answer = await rebalancing.step(body)
      if ('done' in answer) return { nodeId: api.nodeId(), done: answer.done }
      const fault =
        answer.refusal === 'source-not-ready'
          ? `${api.nodeId()} is starting, draining or stopping`
          : `${body.to} is not another ready node that ${api.nodeId()} can reach`
      return sendError(reply, 'REBALANCE_REFUSED', `${fault}; see grapevine nodes`)
    },
  )
}
