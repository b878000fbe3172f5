import { z } from 'zod'
import { fullClientId, fullName, localClientId, localName } from '../../../core/directory/tenant-names.ts'
import { responderSchema, responseSchema } from './common-schemas.ts'
import { operation, type TenantMapping } from './operation.ts'

const VALUE_LENGTH_MAX = 65_535
const SECONDS_MAX = 10 * 365 * 86_400

const banSchema = z.strictObject({
  by: z.enum(['client', 'user', 'address']).describe('The kind of `value`.'),
  value: z
    .string()
    .min(1)
    .max(VALUE_LENGTH_MAX)
    .describe('A client id, a username, or an IP address or network such as 10.0.0.0/8.'),
})

const banRequestSchema = banSchema.extend({
  seconds: z
    .int()
    .min(1)
    .max(SECONDS_MAX)
    .optional()
    .describe('Duration of the ban. By default it lasts until it is lifted.'),
})

const banAnswerSchema = banSchema
  .extend({ nodeId: responderSchema })
  .describe('The request applies to all nodes.')

const bansSchema = responseSchema('The bans of the cluster.', {
  bans: z.array(
    banSchema.extend({
      untilMs: z
        .number()
        .nullable()
        .describe('End of the ban in Unix milliseconds; null if it is permanent.'),
    }),
  ),
})

export type BansView = z.output<typeof bansSchema>

const KICK_MAPPINGS = new Map<unknown, TenantMapping>([
  ['client', { names: { value: fullClientId }, others: ['by'], response: { value: localClientId } }],
  ['user', { names: { value: fullName }, others: ['by'], response: { value: localName } }],
])

export const banOps = {
  kick: operation('POST /api/v1/kick', {
    summary: 'Disconnect matching clients on all nodes, without banning them',
    scope: 'member',
    tenant: ({ by }) => KICK_MAPPINGS.get(by) ?? 'a tenant token cannot select clients by address',
    body: banSchema,
    response: banAnswerSchema,
  }),
  list: operation('GET /api/v1/bans', { summary: 'List the bans', scope: 'member', response: bansSchema }),
  add: operation('POST /api/v1/bans', {
    summary: 'Ban and disconnect matching clients on all nodes',
    scope: 'member',
    body: banRequestSchema,
    response: banAnswerSchema,
  }),
  lift: operation('DELETE /api/v1/bans', {
    summary: 'Lift a ban',
    scope: 'member',
    query: banSchema,
    response: banAnswerSchema,
  }),
}
