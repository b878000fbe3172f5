import { stringify } from 'yaml'
import { counted } from '../../core/plural.ts'
import type { DryRun, ResultingMessage } from '../../core/ports/rules.ts'
import type { RulesView } from '../../src/schemas/admin/rules.ts'
import { dateTime } from '../../core/time-text.ts'
import { itemTable, printable, printableName, table } from './table.ts'

type RuleView = RulesView['rules'][number]

export function renderRules(view: RulesView): string {
  if (view.rules.length === 0)
    return `${renderRevision(view)}\ncreate rules with grapevine rules apply --file FILE`
  const lines = itemTable(view.rules, {
    RULE: ({ name }) => name,
    ACTION: ({ action }) => action,
    FILTERS: ({ filters }) => filters.map(printableName).join(', '),
    MATCHED: ({ matched }) => matched,
    APPLIED: ({ applied }) => applied,
    ERRORS: ({ errors }) => errors,
    'LAST ERROR': ({ lastError }) => lastError?.text ?? '',
  })
  return [...lines, '', renderRevision(view)].join('\n')
}

export function renderRevision({ revision, rules, pending, unresponsive, warnings = [] }: RulesView): string {
  const causeOf = (member: string): string =>
    unresponsive.includes(member) ? 'did not respond' : 'still applies an earlier revision'
  return [
    `revision ${revision}, ${counted(rules.length, 'rule')}`,
    ...pending.map(member => `pending: ${member} ${causeOf(member)}`),
    ...warnings.map(warning => `warning: ${warning}`),
  ].join('\n')
}

export function renderRule({ definition, matched, applied, errors, lastError }: RuleView): string {
  const lines = [stringify(definition), `matched ${matched}, applied ${applied}, errors ${errors}`]
  if (lastError !== null) lines.push(`last error at ${dateTime(lastError.atMs)}: ${lastError.text}`)
  return lines.join('\n')
}

export function renderDryRun({ outcome, reasonCode, message, copies, steps }: DryRun): string {
  const lines = table(
    steps.map(({ rule, action, result, detail = '' }) => [rule, action, result, printable(detail)]),
  )
  if (steps.length === 0) lines.push('no rule matches')
  lines.push('')
  if (message !== null) lines.push(...messageLines('published', message))
  else lines.push(outcome === 'rejected' ? `rejected with reason code 0x${reasonCode.toString(16)}` : outcome)
  return [...lines, ...copies.flatMap(copy => messageLines('copied', copy))].join('\n')
}

function messageLines(
  verb: string,
  { topic, payload, qos, retain, userProperties }: ResultingMessage,
): string[] {
  return [
    `${verb} to ${printableName(topic)} with QoS ${qos}${retain ? ', retained' : ''}: ${printable(payload)}`,
    ...Object.entries(userProperties).map(([name, value]) => printable(`  ${name}: ${value}`)),
  ]
}
