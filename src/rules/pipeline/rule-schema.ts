import { z } from 'zod'
import { isSameJson } from '../../../core/json-value.ts'
import { limits } from '../../../core/limits.ts'
import type { MessageLimits, RuleDefinition } from '../../../core/ports/rules.ts'
import { isTenantName } from '../../../core/directory/tenant-names.ts'
import { isRefusedText } from '../../mqtt/control-characters.ts'
import { reason } from '../../mqtt/reason-codes.ts'
import { compiled, expressionKeys } from './expression-keys.ts'
import { compileSchema, unenforcedPartOf } from './json-schema.ts'
import { MESSAGE_VARIABLES } from './scope.ts'
import { literalText } from './template.ts'
import { ruleName, RULES_MAX, topicFilter } from '../../schemas/schema-values.ts'

/** The list is one value in the coordination store. */
const LIST_BYTES_MAX = limits.coordinationValueBytesMax

export const RULE_VARIABLES = { ...MESSAGE_VARIABLES, user: 'string', source: 'string', tenant: 'string' }

export const REJECTIONS = {
  'not-authorized': reason.notAuthorized,
  'topic-invalid': reason.topicNameInvalid,
  'payload-invalid': reason.payloadFormatInvalid,
  error: reason.implementationSpecificError,
} as const

const ACTIONS = ['reject', 'drop', 'schema', 'rewrite', 'stamp', 'republish'] as const

const values = expressionKeys(RULE_VARIABLES)

export const publishFilter = topicFilter(limits.queueFilterLevelsMax).refine(
  filter => !/^\$(SYS|share|tenant)(\/|$)/.test(filter),
  'expected a topic filter outside $SYS, $share and $tenant',
)

export const ruleSchema = z
  .strictObject({
    name: ruleName.describe('name of the rule, for counters and logs'),
    filters: z.array(publishFilter).min(1).describe('topic filters whose messages the rule applies to'),
    tenant: z
      .string()
      .refine(name => name === '*' || isTenantName(name), 'expected the name of a tenant, or *')
      .optional()
      .describe(
        'tenant whose topics the rule applies to, or * for all tenants (default: the root namespace)',
      ),
    where: values.condition.optional().describe('CEL condition that a message must meet too'),
    onError: z
      .enum(['reject', 'skip'])
      .optional()
      .describe('effect of an evaluation error (default: skip for republish, otherwise reject)'),
    reject: z
      .enum(Object.keys(REJECTIONS) as (keyof typeof REJECTIONS)[])
      .optional()
      .describe('action: refuses the message with this reason'),
    drop: z
      .boolean()
      .refine(Boolean, 'expected true')
      .optional()
      .describe('action: discards the message, and acknowledges it'),
    schema: compiled(z.record(z.string(), z.unknown()), compileSchema)
      .optional()
      .describe('action: refuses a payload that does not satisfy this JSON Schema'),
    rewrite: values.topic.optional().describe('action: replaces the topic with this template'),
    stamp: z
      .record(z.string(), values.text)
      .refine(
        stamp => Object.keys(stamp).every(name => /^(?!grapevine-)\P{C}{1,256}$/u.test(name)),
        'a name must have 1–256 printable characters, and must not begin with grapevine-',
      )
      .optional()
      .describe('action: sets user properties to these templates, by name'),
    republish: z
      .strictObject({
        topic: values.republishTopic.describe('action: publishes a copy to this topic template'),
        payload: values.payload
          .optional()
          .describe("template for the copy's payload (default: the original payload)"),
        qos: z
          .int()
          .min(0)
          .max(1)
          .optional()
          .describe('QoS of the copy (default: that of the original, at most 1)'),
        retain: z.boolean().optional().describe('true retains the copy (default: false)'),
      })
      .optional(),
  })
  .refine(
    rule => ACTIONS.filter(action => rule[action] !== undefined).length === 1,
    `expected exactly one of ${ACTIONS.join(', ')}`,
  )
  .refine(rule => rule.schema === undefined || rule.onError !== 'skip', {
    path: ['onError'],
    error: 'a schema rule cannot be skipped after an error',
  })

/** A list that may include stored rules. Their schemas may have parts that are not enforced, which only cause warnings. */
export const storedRulesSchema = z
  .array(ruleSchema)
  .max(RULES_MAX)
  .superRefine((rules, context) => {
    let byteCount = 0
    for (const [index, rule] of rules.entries()) {
      const refuse = (message: string): void =>
        context.addIssue({ code: 'custom', path: [index, 'name'], message })
      if (rules.findIndex(({ name }) => name === rule.name) < index) refuse('another rule has this name')
      byteCount += Buffer.byteLength(JSON.stringify(rule))
      if (byteCount > LIST_BYTES_MAX)
        return refuse(
          `with this rule the list exceeds ${LIST_BYTES_MAX} bytes; remove rules, or the descriptions in schemas`,
        )
    }
  })

/** The list in a file. `refusedTextFault` needs other settings, so it is checked separately. */
export const rulesSchema = storedRulesSchema.superRefine((rules, context) => {
  for (const [index, { schema }] of rules.entries()) {
    const message = schema && unenforcedPartOf(schema)
    if (message !== undefined) context.addIssue({ code: 'custom', path: [index, 'schema'], message })
  }
})

export type Rule = z.output<typeof ruleSchema>

/** A list that is to replace `stored`. Its unchanged rules pass, so that one from an earlier release does not block edits of the others. */
export function replacementSchema(stored: readonly RuleDefinition[], mqtt: MessageLimits): z.ZodType<Rule[]> {
  return storedRulesSchema.superRefine((rules, context) => {
    for (const [index, rule] of rules.entries()) {
      if (stored.some(other => isSameJson(other, rule))) continue
      const message = rule.schema === undefined ? refusedTextFault(rule, mqtt) : unenforcedPartOf(rule.schema)
      if (message !== undefined) context.addIssue({ code: 'custom', path: [index], message })
    }
  })
}

/** Describes a rule that would fail for every message, because the fixed text of a topic or stamp has a control character. */
export function refusedTextFault(
  { rewrite, republish, stamp = {} }: Rule,
  mqtt: MessageLimits,
): string | undefined {
  const templates = [rewrite ?? republish?.topic ?? '', ...Object.values(stamp)]
  if (!templates.some(template => isRefusedText(literalText(template), mqtt))) return undefined
  return 'its topic or stamp has a control character, such as a final line break; remove it, or set mqtt.allowControlCharacters'
}

export function actionOf(rule: object): string {
  return ACTIONS.find(action => (rule as Partial<Rule>)[action] !== undefined) ?? 'unknown'
}
