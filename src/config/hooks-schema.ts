import { z } from 'zod'
import { milliseconds, section } from '../schemas/schema-values.ts'

export const hooksSchema = section({
  file: z
    .string()
    .min(1)
    .optional()
    .describe('JavaScript or TypeScript module whose default export has the hooks'),
  timeoutMs: milliseconds
    .min(1)
    .max(60_000)
    .default(1000)
    .describe('time allowed for each call of onPublish or authenticate'),
  onFailure: z
    .enum(['reject', 'allow'])
    .default('reject')
    .describe('allow publishes a message unchanged if onPublish fails or times out'),
})
