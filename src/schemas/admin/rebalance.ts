import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import { operation, type Plain } from './operation.ts'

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

/** `workers` has the configured ids of the node's workers that are currently members, except a dedicated index worker. */
export type RebalanceLoad = Plain<Omit<z.output<typeof loadSchema>, 'nodeId'>>
/** Offline sessions migrate to the node `to`; disconnected clients go wherever their load balancer sends them. */
export type RebalanceStep = Plain<z.output<typeof stepSchema>>
export type LoadKind = RebalanceStep['kind']

export type RebalanceAnswer =
  /** Sessions migrated or clients disconnected; at most the requested count. */
  { readonly done: number } | { readonly refusal: 'source-not-ready' | 'target-not-ready' }

/** The member's side of `grapevine rebalance`. The command plans and limits the rate; a member executes single steps. */
export interface Rebalancing {
  load(): RebalanceLoad
  /** Resolves within two seconds. Migrations still in progress at that point continue and count as done. */
  step(step: RebalanceStep): Promise<RebalanceAnswer>
}

export const rebalanceOps = {
  load: operation('GET /api/v1/rebalance', {
    summary: 'Count the sessions of this member',
    scope: 'member',
    response: loadSchema,
  }),
  step: operation('POST /api/v1/rebalance', {
    summary: 'Migrate some offline sessions of this member to another node, or disconnect some clients',
    scope: 'member',
    body: stepSchema,
    response: stepResultSchema,
  }),
}
