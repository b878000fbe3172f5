import type { FastifyInstance, FastifyReply } from 'fastify'
import { z } from 'zod'
import type { Logger } from '../../../core/ports/logger.ts'
import { LOG_LEVELS, LOG_LEVEL_SECONDS_MAX } from '../../observability/log-level.ts'
import { logLevelOf } from '../../observability/logger.ts'
import { routeSpec, sendError } from '../route-schemas.ts'
import { responderSchema, timeSchema } from './common-schemas.ts'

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

export function addLogLevelRoutes(app: FastifyInstance, nodeId: () => string, logger: Logger): void {
  const level = logLevelOf(logger)
  const respond = (reply: FastifyReply): FastifyReply =>
    level === undefined
      ? sendError(reply, 'LOG_LEVEL_FIXED', 'this node uses the logger of the program that embeds it')
      : reply.send({ nodeId: nodeId(), level: level.current, untilMs: level.untilMs ?? null })
  app.get(
    '/api/v1/log-level',
    routeSpec('Show the log level of this node', { 200: logLevelSchema }),
    (_request, reply) => respond(reply),
  )
  app.post<{ Body: z.output<typeof changeSchema> }>(
    '/api/v1/log-level',
    routeSpec(
      'Change the log level of this node and its workers',
      { 200: logLevelSchema },
      { body: changeSchema },
    ),
    ({ body }, reply) => {
      level?.set(body.level, body.seconds)
      return respond(reply)
    },
  )
}
