import type { Budget, Metric, Scenario } from '../scenarios/scenario.ts'
import type { BudgetReport, ContestantResult } from './bench-report.ts'
import { formatFigure, formatRatio } from './format.ts'

const judgedRoles = {
  brokers: 'subject',
  both: 'subject',
  bare: 'reference',
  etcd: 'store',
  own: 'own',
} as const

/** Checks a performance target against the scenario's first result for the system under test, which `judgedRoles` selects. */
export function judgeBudget(
  scenario: Scenario,
  budget: Budget,
  results: readonly ContestantResult[],
): BudgetReport {
  const metric = scenario.metrics.find(({ key }) => key === budget.metric) ?? scenario.metrics[0]
  const text = describeBudget(budget, metric)
  const judged = results.find(({ role }) => role === judgedRoles[scenario.against])
  const value = judged?.median[metric.key]
  const unknown = (measured: string): BudgetReport => ({ budget, text, verdict: 'not measured', measured })
  if (judged === undefined || judged.status === 'skipped') return unknown(judged?.reason ?? 'not run')
  if (judged.status === 'failed')
    return { budget, text, verdict: 'not met', measured: judged.reason ?? 'failed' }
  if (value === undefined) return unknown('no result')

  if (budget.kind === 'at-least' || budget.kind === 'at-most') {
    const met = budget.kind === 'at-least' ? value >= budget.value : value <= budget.value
    const measured =
      formatFigure(value, metric.unit) + (judged.loadBound ? ' (load generator saturated)' : '')
    // A result limited by the load generator cannot prove that the broker is too slow.
    if (!met && judged.loadBound) return unknown(measured)
    return { budget, text, verdict: met ? 'met' : 'not met', measured }
  }
  const peer = results.find(({ label }) => label === budget.peer)
  const peerValue = peer?.median[metric.key]
  if (peer?.status !== 'ok' || peerValue === undefined)
    return unknown(`no result for ${budget.peer} in this run`)
  const ratio = value / peerValue
  const isMet = budget.kind === 'times' ? ratio >= budget.factor : ratio <= budget.factor
  const measured =
    budget.kind === 'times'
      ? formatRatio(ratio)
      : `${formatFigure(value, metric.unit)} against ${formatFigure(peerValue, metric.unit)}`
  return { budget, text, verdict: isMet ? 'met' : 'not met', measured }
}

function describeBudget(budget: Budget, metric: Metric): string {
  switch (budget.kind) {
    case 'times':
      return `${metric.title} ≥ ${budget.factor} × ${budget.peer}’s`
    case 'at-most-peer':
      return `${metric.title} ≤ ${budget.factor} × ${budget.peer}’s`
    case 'at-least':
      return `${metric.title} ≥ ${formatFigure(budget.value, metric.unit)}`
    case 'at-most':
      return `${metric.title} ≤ ${formatFigure(budget.value, metric.unit)}`
  }
}
