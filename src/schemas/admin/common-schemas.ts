import { z } from 'zod'

export const responderSchema = z.string().describe('The responding node.')
export const timeSchema = z.number().describe('Unix time in milliseconds.')
export const qosSchema = z.union([z.literal(0), z.literal(1), z.literal(2)])
export const dryRunSchema = z.boolean().default(false).describe('Only report what would be removed.')

/** A response that begins with the id of the responding node, which the server adds. */
export function responseSchema<Shape extends z.ZodRawShape>(description: string, shape: Shape) {
  return z.object({ nodeId: responderSchema, ...shape }).describe(description)
}

export const errorSchema = z
  .object({ error: z.object({ code: z.string(), message: z.string() }) })
  .describe('An error.')

/** The response fields that name the nodes or workers whose data is missing from a cluster-wide response. */
export const coverageShape = {
  unresponsive: z.array(z.string()).describe('Nodes or workers that did not respond, whose data is missing.'),
  outdated: z.array(z.string()).describe('Nodes whose version lacks this route, whose data is missing.'),
}

/** The payload fields of topic samples and session contents. These responses show the payload itself only to operators. */
export const payloadShape = {
  bytes: z.number().describe('Size of the whole payload.'),
  payload: z.string().nullable().describe('The start of the payload; null unless the caller is an operator.'),
  encoding: z.enum(['text', 'base64']).describe('text if the start of the payload is valid UTF-8.'),
}

export const withheldSchema = z
  .boolean()
  .optional()
  .describe('True if the payload is left out, because the caller is not an operator.')

export type PayloadView = z.output<z.ZodObject<typeof payloadShape>>

/** The fields that all paginated listings have. */
export interface ListingPage {
  readonly next: string | null
  readonly unresponsive?: string[] | undefined
  readonly outdated?: string[] | undefined
}

/** Returns the total of each of the fields. */
export function totals<Key extends string>(
  items: readonly Readonly<Record<NoInfer<Key>, number>>[],
  ...keys: Key[]
): Record<Key, number> {
  const entries = keys.map(key => [key, items.reduce((total, item) => total + item[key], 0)])
  return Object.fromEntries(entries) as Record<Key, number>
}
