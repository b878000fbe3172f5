import { setTimeout as delay } from 'node:timers/promises'
import type {
  RuleControl,
  RuleCounters,
  RuleDefinition,
  RuleList,
  RuleRefusal,
  RuleSample,
} from '../../../core/ports/rules.ts'
import { actionOf, rulesSchema } from '../../rules/pipeline/rule-schema.ts'
import { totals } from '../../schemas/admin/common-schemas.ts'
import type { RoutingControl } from '../../schemas/admin/routing-control.ts'
import { ruleOps } from '../../schemas/admin/rules.ts'
import type { AdminApi } from '../admin-api.ts'
import { checkTopic, refuse, refuseIssues } from '../admin-error.ts'
import type { AskMembers } from '../ask-members.ts'

const PROPAGATION_TIMEOUT_MS = 2000
const POLL_MS = 50
const REFUSALS = {
  conflict: 'RULES_CONFLICT',
  unsupported: 'RULES_UNSUPPORTED',
  unknown: 'RULE_UNKNOWN',
} as const

interface Ports {
  readonly routing: RoutingControl
  readonly rules?: RuleControl | undefined
}

export function addRuleRoutes(api: AdminApi, { routing, rules: control }: Ports): void {
  if (control === undefined) return
  const viewOf = async ({ revision, rules }: RuleList, ask: AskMembers) => {
    const { views, silent, outdated } = await ask(ruleOps.here, {})
    const members = views.flatMap(view => view.members)
    const reported = members.flatMap(member => member.rules)
    const counters = Map.groupBy(reported, ({ name }) => name)
    const behind = members.filter(member => member.revision < revision).map(({ nodeId }) => nodeId)
    return {
      revision,
      rules: rules.map(rule => ruleView(rule, counters.get(rule.name) ?? [])),
      pending: [...behind, ...silent, ...outdated],
      warnings: control.compiled.warnings,
      silent,
      outdated,
    }
  }
  const whenApplied = async (outcome: RuleList | RuleRefusal, ask: AskMembers) => {
    if ('refusal' in outcome) refuse(REFUSALS[outcome.refusal], outcome.message)
    for (const endMs = performance.now() + PROPAGATION_TIMEOUT_MS; ; await delay(POLL_MS)) {
      const view = await viewOf(outcome, ask)
      if (view.pending.length === 0 || performance.now() >= endMs) return view
    }
  }

  api.serve(ruleOps, {
    list: (_, { ask }) => viewOf(control.list, ask),
    here: () => ({
      members: [{ nodeId: api.nodeId, revision: control.list.revision, rules: control.compiled.counters }],
    }),
    async apply({ rules, revision }, { ask }) {
      const { data, error } = rulesSchema.safeParse(rules)
      if (error !== undefined) refuseIssues(error.issues.slice(0, 20), 'rules')
      return whenApplied(await control.apply(data, revision), ask)
    },
    delete: async ({ name }, { ask }) => whenApplied(await control.delete(name), ask),
    test(sample) {
      checkTopic('topic', routing.topicFault(sample.topic))
      return control.compiled.test(sample as RuleSample)
    },
  })
}

function ruleView(rule: RuleDefinition, reported: readonly RuleCounters[]) {
  const errors = reported.flatMap(({ lastError }) => lastError ?? []).sort((a, b) => b.atMs - a.atMs)
  return {
    name: rule.name,
    action: actionOf(rule),
    filters: rule.filters,
    definition: { ...rule },
    ...totals(reported, 'matched', 'applied', 'errors'),
    lastError: errors[0],
  }
}
