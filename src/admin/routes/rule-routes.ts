import { setTimeout as delay } from 'node:timers/promises'
import { REDACTED } from '../../../core/logging/redaction.ts'
import type {
  RuleControl,
  RuleCounters,
  RuleDefinition,
  RuleList,
  RuleRefusal,
  RuleSample,
} from '../../../core/ports/rules.ts'
import { actionOf, replacementSchema } from '../../rules/pipeline/rule-schema.ts'
import { totals } from '../../schemas/admin/common-schemas.ts'
import { ruleOps } from '../../schemas/admin/rules.ts'
import type { AdminApi, NodePorts } from '../admin-api.ts'
import { checkTopic, refuse, refuseIssues } from '../admin-error.ts'
import type { AskMembers } from '../ask-members.ts'

const PROPAGATION_TIMEOUT_MS = 2000
const POLL_MS = 50
const REFUSALS = {
  conflict: 'RULES_CONFLICT',
  unknown: 'RULE_UNKNOWN',
} as const

export function addRuleRoutes(api: AdminApi, { routing, rules: control }: NodePorts): void {
  if (control === undefined) return
  const viewOf = async ({ revision, rules }: RuleList, ask: AskMembers) => {
    const { views, unresponsive, outdated } = await ask(ruleOps.here, {})
    const members = views.flatMap(view => view.members)
    const reported = members.flatMap(member => member.rules)
    const counters = Map.groupBy(reported, ({ name }) => name)
    const behind = members.filter(member => member.revision < revision).map(({ nodeId }) => nodeId)
    return {
      revision,
      rules: rules.map(rule => ruleView(rule, counters.get(rule.name) ?? [])),
      pending: [...behind, ...unresponsive, ...outdated],
      warnings: control.compiled.warnings,
      unresponsive,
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
    here(_, { caller }) {
      const { counters } = control.compiled
      const rules = caller?.role === 'operator' ? counters : counters.map(withoutErrorText)
      return { members: [{ nodeId: api.nodeId, revision: control.list.revision, rules }] }
    },
    apply: async ({ rules, revision }, { ask }) =>
      whenApplied(await control.apply(parseRules(rules, control), revision), ask),
    delete: async ({ name }, { ask }) => whenApplied(await control.delete(name), ask),
    test({ rules, ...sample }, { caller }) {
      checkTopic('topic', routing.topicFault(sample.topic))
      // Compiling and running arbitrary rules can keep the broker's event loop busy.
      if (rules !== undefined && caller?.role !== 'operator')
        refuse('FORBIDDEN', 'testing a draft needs an operator token')
      const compiled = rules === undefined ? control.compiled : control.compile(parseRules(rules, control))
      return compiled.test(sample as RuleSample)
    },
  })
}

/** For viewers. An evaluation error or a schema violation may quote the payload. */
function withoutErrorText(counters: RuleCounters): RuleCounters {
  return { ...counters, lastError: counters.lastError && { ...counters.lastError, text: REDACTED } }
}

function parseRules(rules: unknown, { list, limits }: RuleControl): RuleDefinition[] {
  const { data, error } = replacementSchema(list.rules, limits).safeParse(rules)
  if (error !== undefined) refuseIssues(error.issues.slice(0, 20), 'rules')
  return data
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
