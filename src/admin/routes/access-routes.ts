import { isIP, SocketAddress } from 'node:net'
import type { FastifyInstance } from 'fastify'
import ipaddr from 'ipaddr.js'
import { z } from 'zod'
import { GrapevineError } from '../../../core/errors.ts'
import type { BanControl, BanTarget } from '../../../core/ports/operator/bans.ts'
import { errorBody, routeSpec, sendError } from '../route-schemas.ts'
import { responderSchema } from './common-schemas.ts'

const VALUE_LENGTH_MAX = 65_535
const SECONDS_MAX = 10 * 365 * 86_400
/** Length of the prefix of IPv4-mapped IPv6 addresses, `::ffff:0:0/96`. */
const MAPPED_PREFIX_BITS = 96

const reloadedSchema = z
  .object({
    nodeId: responderSchema,
    disconnected: z.number().describe('Clients disconnected because they are no longer authorized.'),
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

/** Adds the routes that reload the password, ACL and certificate files, and that kick and ban clients. */
export function addAccessRoutes(
  app: FastifyInstance,
  nodeId: () => string,
  { reload, bans }: { readonly reload: () => Promise<number>; readonly bans: BanControl },
): void {
  addBanRoutes(app, nodeId, bans)
  app.post(
    '/api/v1/reload',
    routeSpec('Reload password, ACL and certificate files; if one is invalid, nothing changes', {
      200: reloadedSchema,
    }),
    async (_request, reply) => {
      try {
        return { nodeId: nodeId(), disconnected: await reload() }
      } catch (error) {
        if (!(error instanceof GrapevineError)) throw error
        return reply.code(409).send(errorBody(error.code, error.message))
      }
    },
  )
}

const INVALID_ADDRESS = errorBody(
  'BAD_REQUEST',
  'not an IP address or network; write it like 10.0.0.7 or 10.0.0.0/8, without a port',
)

/** Normalizes an IP address or network, so that it matches the addresses that connections report. Returns undefined if it is invalid. */
function normalized({ by, value }: BanTarget): BanTarget | undefined {
  if (by !== 'address') return { by, value }
  if (value.includes('/')) return normalizedNetwork(value)
  const version = isIP(value)
  if (version === 0) return undefined
  if (version === 4 || value.includes('%')) return { by, value }
  const { address } = new SocketAddress({ address: value, family: 'ipv6' })
  return { by, value: address.replace(/^::ffff:(?=\d+\.)/, '') }
}

/** Normalizes a CIDR range: `10.1.2.3/8` and the IPv4-mapped `::ffff:10.1.2.3/104` both become `10.0.0.0/8`. */
function normalizedNetwork(value: string): BanTarget | undefined {
  const [address = '', bits = ''] = value.split('/')
  if (isIP(address) === 0 || !ipaddr.isValidCIDR(value)) return undefined
  const network = (isIP(address) === 4 ? ipaddr.IPv4 : ipaddr.IPv6).networkAddressFromCIDR(value)
  if (network instanceof ipaddr.IPv6 && network.isIPv4MappedAddress())
    return {
      by: 'address',
      value: `${network.toIPv4Address().toString()}/${Number(bits) - MAPPED_PREFIX_BITS}`,
    }
  return { by: 'address', value: `${network.toString()}/${Number(bits)}` }
}

function addBanRoutes(app: FastifyInstance, nodeId: () => string, control: BanControl): void {
  app.post<{ Body: BanTarget }>(
    '/api/v1/kick',
    routeSpec(
      'Disconnect matching clients on all nodes, without banning them',
      { 200: banAnswerSchema },
      { body: banSchema },
    ),
    async ({ body }, reply) => {
      const unwanted = normalized(body)
      if (unwanted === undefined) return reply.code(400).send(INVALID_ADDRESS)
      await control.kick(unwanted)
      return { nodeId: nodeId(), ...unwanted }
    },
  )
  app.get('/api/v1/bans', routeSpec('List the bans', { 200: bansSchema }), () => ({
    nodeId: nodeId(),
    bans: control.bans().map(ban => ({ ...ban, untilMs: ban.untilMs ?? null })),
  }))
  app.post<{ Body: BanRequest }>(
    '/api/v1/bans',
    routeSpec(
      'Ban and disconnect matching clients on all nodes',
      { 200: banAnswerSchema },
      { body: banRequestSchema },
    ),
    async ({ body: { by, value, seconds } }, reply) => {
      const untilMs = seconds === undefined ? undefined : Date.now() + seconds * 1000
      const unwanted = normalized({ by, value })
      if (unwanted === undefined) return reply.code(400).send(INVALID_ADDRESS)
      if (await control.ban({ ...unwanted, untilMs })) return { nodeId: nodeId(), ...unwanted }
      return sendError(reply, 'BANS_MAX', 'there are too many bans; lift some first')
    },
  )
  app.delete<{ Querystring: BanTarget }>(
    '/api/v1/bans',
    routeSpec('Lift a ban', { 200: banAnswerSchema }, { querystring: banSchema }),
    async ({ query }, reply) => {
      // The value is first tried as given, because a node of an older version may have stored a ban in IPv4-mapped form.
      for (const value of new Set([query.value, normalized(query)?.value ?? query.value]))
        if (await control.lift({ by: query.by, value })) return { nodeId: nodeId(), ...query }
      return sendError(reply, 'BAN_UNKNOWN', 'there is no such ban')
    },
  )
}
