import { setTimeout as delay } from 'node:timers/promises'
import type { FastifyReply } from 'fastify'
import { z } from 'zod'
import type { RoutingControl } from '../../schemas/admin/routing-control.ts'
import type {
  RuleControl,
  RuleCounters,
  RuleDefinition,
  RuleList,
  RuleRefusal,
  RuleSample,
} from '../../../core/ports/rules.ts'
import { actionOf, ruleName, rulesSchema } from '../../rules/pipeline/rule-schema.ts'
import { askCluster } from '../ask-cluster.ts'
import type { Caller } from '../callers.ts'
import { sendError } from '../route-schemas.ts'
import {
  applyRulesSchema,
  dryRunSchema,
  rulesHereSchema,
  rulesViewSchema,
  sampleSchema,
  type RulesHereView,
  type RulesView,
} from './rule-schemas.ts'
import type { AdminApi } from '../admin-api.ts'

const PROPAGATION_TIMEOUT_MS = 2000
const POLL_MS = 50
const REFUSALS = {
  conflict: 'RULES_CONFLICT',
  unsupported: 'RULES_UNSUPPORTED',
  unknown: 'RULE_UNKNOWN',
} as const

export function addRuleRoutes(api: AdminApi, routing: RoutingControl, control: RuleControl): void {
  const viewOf = async ({ revision, rules }: RuleList, caller: Caller | undefined): Promise<RulesView> => {
    const { views, silent, outdated } = await askCluster<RulesHereView>(api, '/api/v1/rules/here', caller)
    const members = views.flatMap(view => view.members)
    const counters = Map.groupBy(
      members.flatMap(member => member.rules),
      ({ name }) => name,
    )
    const behind = members.filter(member => member.revision < revision).map(({ nodeId }) => nodeId)
    return {
      nodeId: api.nodeId(),
      revision,
      rules: rules.map(rule => ruleView(rule, counters.get(rule.name) ?? [])),
      pending: [...behind, ...silent, ...outdated],
      warnings: [...control.compiled.warnings],
      silent,
      outdated,
    }
  }
  const respondWhenApplied = async (outcome: RuleList | RuleRefusal, reply: FastifyReply) => {
    if ('refusal' in outcome) return sendError(reply, REFUSALS[outcome.refusal], outcome.message)
    for (const endMs = performance.now() + PROPAGATION_TIMEOUT_MS; ; await delay(POLL_MS)) {
      const view = await viewOf(outcome, reply.request.caller)
      if (view.pending.length === 0 || performance.now() >= endMs) return view
    }
  }

  api.get(
    '/api/v1/rules',
    'The rules of the cluster, with their counters',
    { response: rulesViewSchema },
    ({ caller }) => viewOf(control.list, caller),
  )
  api.get('/api/v1/rules/here', 'Rule counters of this node', { response: rulesHereSchema }, () => ({
    members: [
      {
        nodeId: api.nodeId(),
        revision: control.list.revision,
        rules: control.compiled.counters,
      },
    ],
  }))
  api.put(
    '/api/v1/rules',
    'Replace all rules; waits up to two seconds for every member to apply them',
    { body: applyRulesSchema, response: rulesViewSchema },
    async ({ body }, reply) => {
      const { data, error } = rulesSchema.safeParse(body.rules)
      if (data !== undefined) return respondWhenApplied(await control.apply(data, body.revision), reply)
      const faults = error.issues
        .slice(0, 20)
        .map(({ path, message }) => `${['rules', ...path].join('.')}: ${message}`)
      return sendError(reply, 'BAD_REQUEST', faults.join('; '))
    },
  )
  api.delete(
    '/api/v1/rules/:name',
    'Delete a rule',
    { params: z.strictObject({ name: ruleName }), response: rulesViewSchema },
    async ({ params }, reply) => respondWhenApplied(await control.delete(params.name), reply),
  )
  api.post(
    '/api/v1/rules/test',
    'Run the rules on a sample message, without publishing it',
    { body: sampleSchema, response: dryRunSchema, config: { isReadOnly: true } },
    ({ body }, reply) => {
      const fault = routing.topicFault(body.topic)
      return fault === undefined
        ? control.compiled.test(body as RuleSample)
        : sendError(reply, 'TOPIC_INVALID', `the topic ${fault}`)
    },
  )
}

function ruleView(rule: RuleDefinition, reported: readonly RuleCounters[]): RulesView['rules'][number] {
  const sum = (counter: 'matched' | 'applied' | 'errors'): number =>
    reported.reduce((total, one) => total + one[counter], 0)
  const errors = reported.flatMap(({ lastError }) => lastError ?? []).sort((a, b) => b.atMs - a.atMs)
  return {
    name: rule.name,
    action: actionOf(rule),
    filters: [...rule.filters],
    definition: { ...rule },
    matched: sum('matched'),
    applied: sum('applied'),
    errors: sum('errors'),
    lastError: errors[0] ?? null,
  }
}
