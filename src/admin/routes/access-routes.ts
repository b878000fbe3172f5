import { z } from 'zod'
import { GrapevineError } from '../../../core/errors.ts'
import type { BanControl } from '../../../core/ports/operator/bans.ts'
import { errorBody, sendError } from '../route-schemas.ts'
import { INVALID_ADDRESS, normalized } from './client-address.ts'
import { responderSchema } from '../../schemas/admin/common-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const VALUE_LENGTH_MAX = 65_535
const SECONDS_MAX = 10 * 365 * 86_400

const reloadedSchema = z
  .object({
    nodeId: responderSchema,
    disconnected: z.number().describe('Clients disconnected because they are no longer authorized.'),
    applied: z
      .array(z.string())
      .optional()
      .describe(
        'Configuration keys whose new values took effect; absent if the node has no configuration file.',
      ),
    needsRestart: z
      .array(z.string())
      .optional()
      .describe('Changed keys that keep their old values until a restart.'),
    silent: z.array(z.string()).optional().describe('Workers that failed to reload or did not respond.'),
  })
  .describe('The password, ACL and certificate files have been reloaded.')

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

const bansSchema = z
  .object({
    nodeId: responderSchema,
    bans: z.array(
      banSchema.extend({
        untilMs: z
          .number()
          .nullable()
          .describe('End of the ban in Unix milliseconds; null if it is permanent.'),
      }),
    ),
  })
  .describe('The bans of the cluster.')

export type BanRequest = z.output<typeof banRequestSchema>
export type BanAnswer = z.output<typeof banAnswerSchema>
export type BansView = z.output<typeof bansSchema>

export type ReloadedView = z.output<typeof reloadedSchema>
export type ReloadResult = Omit<ReloadedView, 'nodeId' | 'silent'>

/** Adds the routes that reload the password, ACL and certificate files, and that kick and ban clients. */
export function addAccessRoutes(
  api: AdminApi,
  { reload, bans }: { readonly reload: () => Promise<ReloadResult>; readonly bans: BanControl },
): void {
  addBanRoutes(api, bans)
  api.post(
    '/api/v1/reload',
    'Reload limits, log level, users, ACLs and certificates; if a file is invalid, nothing changes',
    { response: reloadedSchema },
    async (_request, reply) => {
      try {
        return { nodeId: api.nodeId(), ...(await reload()) }
      } catch (error) {
        if (!(error instanceof GrapevineError)) throw error
        return reply.code(409).send(errorBody(error.code, error.message))
      }
    },
  )
}

function addBanRoutes(api: AdminApi, control: BanControl): void {
  api.post(
    '/api/v1/kick',
    'Disconnect matching clients on all nodes, without banning them',
    { body: banSchema, response: banAnswerSchema },
    async ({ body }, reply) => {
      const unwanted = normalized(body)
      if (unwanted === undefined) return sendError(reply, 'BAD_REQUEST', INVALID_ADDRESS)
      await control.kick(unwanted)
      return { nodeId: api.nodeId(), ...unwanted }
    },
  )
  api.get('/api/v1/bans', 'List the bans', { response: bansSchema }, () => ({
    nodeId: api.nodeId(),
    bans: control.bans().map(ban => ({ ...ban, untilMs: ban.untilMs ?? null })),
  }))
  api.post(
    '/api/v1/bans',
    'Ban and disconnect matching clients on all nodes',
    { body: banRequestSchema, response: banAnswerSchema },
    async ({ body: { by, value, seconds } }, reply) => {
      const untilMs = seconds === undefined ? undefined : Date.now() + seconds * 1000
      const unwanted = normalized({ by, value })
      if (unwanted === undefined) return sendError(reply, 'BAD_REQUEST', INVALID_ADDRESS)
      if (await control.ban({ ...unwanted, untilMs })) return { nodeId: api.nodeId(), ...unwanted }
      return sendError(reply, 'BANS_MAX', 'there are too many bans; lift some first')
    },
  )
  api.delete(
    '/api/v1/bans',
    'Lift a ban',
    { query: banSchema, response: banAnswerSchema },
    async ({ query }, reply) => {
      // The value is first tried as given, because a node of an older version may have stored a ban in IPv4-mapped form.
      for (const value of new Set([query.value, normalized(query)?.value ?? query.value]))
        if (await control.lift({ by: query.by, value })) return { nodeId: api.nodeId(), ...query }
      return sendError(reply, 'BAN_UNKNOWN', 'there is no such ban')
    },
  )
}
