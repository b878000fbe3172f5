import type { FastifyReply } from 'fastify'
import { z } from 'zod'
import type { Logger } from '../../../core/ports/logger.ts'
import { LOG_LEVELS, LOG_LEVEL_SECONDS_MAX } from '../../observability/log-level.ts'
import { logLevelOf } from '../../observability/logger.ts'
import { sendError } from '../route-schemas.ts'
import { responderSchema, timeSchema } from '../../schemas/admin/common-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const changeSchema = z.strictObject({
  level: z.enum(LOG_LEVELS),
  seconds: z
    .int()
    .min(1)
    .max(LOG_LEVEL_SECONDS_MAX)
    .optional()
    .describe('Time after which the previous level returns. By default the change lasts until a restart.'),
})

const logLevelSchema = z
  .object({
    nodeId: responderSchema,
    level: z.enum(LOG_LEVELS),
    untilMs: timeSchema.nullable().describe('End of a temporary level, in Unix milliseconds.'),
    silent: z.array(z.string()).optional().describe('Workers that did not respond.'),
  })
  .describe('The log level of the responding node.')

export type LogLevelView = z.output<typeof logLevelSchema>

export function addLogLevelRoutes(api: AdminApi, logger: Logger): void {
  const level = logLevelOf(logger)
  const respond = (reply: FastifyReply): FastifyReply =>
    level === undefined
      ? sendError(reply, 'LOG_LEVEL_FIXED', 'this node uses the logger of the program that embeds it')
      : reply.send({ nodeId: api.nodeId(), level: level.current, untilMs: level.untilMs ?? null })
  api.get(
    '/api/v1/log-level',
    'Show the log level of this node',
    { response: logLevelSchema },
    (_request, reply) => respond(reply),
  )
  api.post(
    '/api/v1/log-level',
    'Change the log level of this node and its workers',
    { body: changeSchema, response: logLevelSchema },
    ({ body }, reply) => {
      level?.set(body.level, body.seconds)
      return respond(reply)
    },
  )
}
