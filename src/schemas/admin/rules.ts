import { z } from 'zod'
import { ruleName, RULES_MAX } from '../schema-values.ts'
import { coverageShape, responseSchema } from './common-schemas.ts'
import { operation } from './operation.ts'

const revision = z.number().describe('Number of changes of the list; 0 until one is stored.')
const definition = z.looseObject({}).describe('An entry of `rules` in the configuration.')

const countersSchema = z.object({
  name: z.string(),
  matched: z.number().describe('Messages that matched a filter, since each node started.'),
  applied: z.number().describe('Messages on which the action took effect.'),
  errors: z.number().describe('Messages for which the rule could not be evaluated.'),
  lastError: z
    .object({ text: z.string(), atMs: z.number() })
    .nullable()
    .describe('The latest evaluation error or schema violation.'),
})

const rulesHereSchema = z
  .object({
    members: z.array(z.object({ nodeId: z.string(), revision, rules: z.array(countersSchema) })),
    unresponsive: coverageShape.unresponsive.optional(),
  })
  .describe('The revision and counters of each worker of the responding node.')

const rulesViewSchema = responseSchema('The rules in order, with the totals of all nodes.', {
  revision,
  rules: z.array(countersSchema.extend({ action: z.string(), filters: z.array(z.string()), definition })),
  pending: z.array(z.string()).describe('Members that are not known to apply this revision.'),
  warnings: z
    .array(z.string())
    .optional()
    .describe('Parts of schemas that are not enforced, such as unknown keywords.'),
  ...coverageShape,
})

const applyRulesSchema = z.strictObject({
  rules: z.array(definition).max(RULES_MAX),
  revision: z.int().min(0).optional().describe('Refuse the update unless the list has this revision.'),
})

const sampleSchema = z.strictObject({
  topic: z.string(),
  payload: z.string().default(''),
  qos: z.int().min(0).max(2).default(0),
  retain: z.boolean().default(false),
  clientId: z.string().default(''),
  user: z.string().default(''),
  rules: applyRulesSchema.shape.rules
    .optional()
    .describe('A draft to run instead of the stored rules; needs an operator.'),
})

const messageSchema = z.object({
  topic: z.string(),
  payload: z.string(),
  qos: z.number(),
  retain: z.boolean(),
  userProperties: z.object({}).catchall(z.string()),
})

const dryRunSchema = z
  .object({
    outcome: z.enum(['published', 'dropped', 'rejected']),
    reasonCode: z.number().describe('The reason code that an MQTT 5 publisher would get.'),
    message: messageSchema.nullable().describe('The message as it would be routed.'),
    copies: z.array(messageSchema),
    steps: z.array(
      z.object({
        rule: z.string(),
        action: z.string(),
        result: z.enum(['applied', 'passed', 'skipped', 'error']),
        detail: z.string().optional(),
      }),
    ),
  })
  .describe('The effect that the rules would have.')

export type RulesView = z.output<typeof rulesViewSchema>

const ruleList = { scope: 'cluster', response: rulesViewSchema, timeoutMs: 30_000 } as const

export const ruleOps = {
  list: operation('GET /api/v1/rules', {
    summary: 'The rules of the cluster, with their counters',
    ...ruleList,
  }),
  here: operation('GET /api/v1/rules/here', {
    summary: 'Rule counters of this node',
    scope: 'node',
    merge: views => ({ members: views.flatMap(({ members }) => members) }),
    response: rulesHereSchema,
  }),
  apply: operation('PUT /api/v1/rules', {
    summary: 'Replace all rules; waits up to two seconds for every member to apply them',
    ...ruleList,
    body: applyRulesSchema,
  }),
  delete: operation('DELETE /api/v1/rules/:name', {
    summary: 'Delete a rule',
    ...ruleList,
    params: z.strictObject({ name: ruleName }),
  }),
  test: operation('POST /api/v1/rules/test', {
    summary: 'Run the rules on a sample message, without publishing it',
    scope: 'member',
    role: 'viewer',
    body: sampleSchema,
    response: dryRunSchema,
  }),
}
