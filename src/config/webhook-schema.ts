import { z } from 'zod'
import { webhookEvents } from '../../core/ports/operator/node-events.ts'
import { topicFilterFault } from '../../core/topic.ts'
import { identifier, secretText } from '../schemas/schema-values.ts'
import { hasNoPassword } from './auth-schema.ts'

const TOPIC_LEVELS_MAX = 32_768

export const webhookSchema = z.strictObject({
  name: identifier.describe('name of the webhook in logs and metrics'),
  url: z
    .url({ protocol: /^https?$/, error: 'expected a URL like https://example.com/events' })
    .refine(hasNoPassword, 'must not contain credentials; requests are authenticated by their signature')
    .describe('URL that receives the events as JSON in POST requests'),
  events: z.array(z.enum(webhookEvents)).min(1, 'expected at least one of them').describe('events to send'),
  secret: secretText('GRAPEVINE_WEBHOOKS').min(16, 'expected at least 16 characters').meta({
    description: 'key that signs requests (required): whsec_ followed by base64, or any text',
    secret: true,
  }),
  topics: z
    .array(
      z
        .string()
        .refine(filter => topicFilterFault(filter, TOPIC_LEVELS_MAX) === undefined, 'expected topic filters'),
    )
    .min(1, 'expected at least one')
    .default(['#'])
    .describe('topic filters for message.published, message.acknowledged and message.dropped'),
})
