import { z } from 'zod'
import { responderSchema, timeSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

const modeSchema = z
  .enum(['gossip', 'etcd'])
  .describe('How subscription changes propagate: by gossip, or through the coordination store.')

const modeStatusSchema = z
  .object({
    nodeId: responderSchema,
    mode: modeSchema.describe('The mode in force; during a switch, the old one.'),
    epoch: z.number().describe('Increases with every phase of every switch.'),
    switch: z
      .object({
        from: modeSchema,
        to: modeSchema,
        phase: z.enum(['write-both', 'compare', 'cut-over', 'stop-old']),
        startedAtMs: timeSchema,
        phaseAtMs: timeSchema.describe('When the phase began, Unix time in milliseconds.'),
        requestedBy: z.string().describe('The node that received the request.'),
        done: z.array(z.string()).describe('Members that have completed the phase.'),
        members: z.array(z.string()),
      })
      .nullable()
      .describe('The switch in progress, or null.'),
    last: z
      .object({
        epoch: z.number().describe('The epoch in which it ended.'),
        from: modeSchema,
        to: modeSchema,
        outcome: z.enum(['switched', 'aborted']),
        reason: z.string().nullable().describe('Why it was aborted.'),
        startedAtMs: timeSchema,
        endedAtMs: timeSchema,
      })
      .nullable()
      .describe('The last finished switch, or null.'),
  })
  .describe('The subscription mode of the cluster, and the state of any switch.')

const modeAnswerSchema = z
  .object({
    nodeId: responderSchema,
    to: modeSchema,
    change: z.boolean().describe('False if the cluster is already in that mode.'),
    epoch: z.number().describe('The switch has ended when `last.epoch` of the status is greater.'),
  })
  .describe('The switch that was started.')

export type ModeStatusView = z.output<typeof modeStatusSchema>
export type ModeAnswerView = z.output<typeof modeAnswerSchema>

export const modeOps = {
  show: operation('GET /api/v1/mode', {
    summary: 'Show the subscription mode and the progress of a switch',
    scope: 'member',
    response: modeStatusSchema,
  }),
  set: operation('POST /api/v1/mode', {
    summary: 'Start switching the subscription mode of the whole cluster',
    scope: 'member',
    body: z.strictObject({ mode: modeSchema }),
    response: modeAnswerSchema,
    statuses: [200, 202],
  }),
}
