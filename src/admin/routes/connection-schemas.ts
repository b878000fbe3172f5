import { z } from 'zod'
import { limits } from '../../../core/limits.ts'
import type { SessionWill } from '../../../core/ports/operator/node-control.ts'
import type { Caller } from '../callers.ts'
import { qosSchema, timeSchema } from '../../schemas/admin/common-schemas.ts'
import { payloadShape, payloadView } from './payload-view.ts'

export const connectionSchema = z
  .object({
    protocol: z.string().describe('The MQTT version: 3.1, 3.1.1 or 5.0.'),
    sinceMs: timeSchema,
    listener: z.string().optional().describe('The name of its entry in mqtt.listeners, if any.'),
    keepAliveSeconds: z.number().describe('The keep-alive in effect; 0 if there is none.'),
    inflightMax: z.number().describe('The lower of its Receive Maximum and sessions.inflightMax.'),
    packetBytesMax: z.number().optional().describe('Its Maximum Packet Size, if it set one.'),
    topicAliasMax: z.number().describe('Topic aliases that the node may use towards the client.'),
    authenticationMethod: z.string().optional(),
  })
  .describe('The connection, if the client is connected to the responding node.')

export const willSchema = z
  .object({
    topic: z.string(),
    qos: qosSchema,
    retain: z.boolean(),
    delaySeconds: z.number(),
    messageExpirySeconds: z.number().optional(),
    ...payloadShape,
    properties: z
      .array(z.object({ name: z.string(), value: z.string() }))
      .describe('Its other MQTT 5 properties; empty unless the caller is an operator.'),
  })
  .describe('The will of the connection, or of the last one while its delay runs.')

export function willView(
  { payload, properties, ...will }: SessionWill,
  caller: Caller | undefined,
): z.output<typeof willSchema> {
  return {
    ...will,
    ...payloadView(payload.subarray(0, limits.shownPayloadBytesMax), payload.length, caller),
    properties: caller?.role === 'operator' ? [...properties] : [],
  }
}
