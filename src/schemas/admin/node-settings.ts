import { z } from 'zod'
import { LOG_LEVEL_SECONDS_MAX, LOG_LEVELS } from '../../../core/ports/logger.ts'
import { responseSchema, timeSchema, totals } from './common-schemas.ts'
import { operation } from './operation.ts'

const changeSchema = z.strictObject({
  level: z.enum(LOG_LEVELS),
  seconds: z
    .int()
    .min(1)
    .max(LOG_LEVEL_SECONDS_MAX)
    .optional()
    .describe('Time after which the previous level returns. By default the change lasts until a restart.'),
})

const logLevelSchema = responseSchema('The log level of the responding node.', {
  level: z.enum(LOG_LEVELS),
  untilMs: timeSchema.nullable().describe('End of a temporary level, in Unix milliseconds.'),
  unresponsive: z.array(z.string()).optional().describe('Workers that did not respond.'),
})

const reloadedSchema = responseSchema('The password, ACL and certificate files have been reloaded.', {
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
  warnings: z
    .array(z.string())
    .optional()
    .describe('Keys that a restart would not apply either, each with its remedy.'),
  unresponsive: z.array(z.string()).optional().describe('Workers that failed to reload or did not respond.'),
})

export type LogLevelView = z.output<typeof logLevelSchema>
export type ReloadedView = z.output<typeof reloadedSchema>
export type ReloadResult = Omit<ReloadedView, 'nodeId' | 'unresponsive'>

export const nodeSettingOps = {
  logLevel: operation('GET /api/v1/log-level', {
    summary: 'Show the log level of this node',
    scope: 'node',
    merge: ([own]) => own,
    response: logLevelSchema,
  }),
  setLogLevel: operation('POST /api/v1/log-level', {
    summary: 'Change the log level of this node and its workers',
    scope: 'node',
    merge: ([own]) => own,
    body: changeSchema,
    response: logLevelSchema,
  }),
  reload: operation('POST /api/v1/reload', {
    summary:
      'Reload limits, log level, admin tokens, users, ACLs and certificates; if a file is invalid, nothing changes',
    scope: 'node',
    merge: views => ({ ...views[0], ...totals(views, 'disconnected') }),
    response: reloadedSchema,
  }),
}
