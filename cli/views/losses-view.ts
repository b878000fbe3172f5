import { limits } from '../../core/limits.ts'
import { describeLoss } from '../../core/losses/loss-text.ts'
import { dateTime } from '../../core/time-text.ts'
import type { LossesView, LossView } from '../../src/schemas/admin/losses.ts'
import { itemTable, printableName } from './table.ts'

export function renderLosses(view: LossesView): string {
  const rows = itemTable(view.losses, {
    'LAST (UTC)': ({ lastAtMs }) => dateTime(lastAtMs),
    FIRST: ({ firstAtMs }) => dateTime(firstAtMs),
    RECEIVER: ({ type, name }) => `${type} ${printableName(name)}`,
    COUNT: ({ count }) => String(count),
    REASON: ({ reason, wasSent }) => (wasSent ? `${reason} (sent, not acknowledged)` : reason),
    'LATEST TOPICS': ({ topics }) => topics.map(topic => printableName(topic)).join(', '),
  })
  const lines = view.losses.length === 0 ? ['no discarded messages are on record'] : rows
  const remarks = remarksOn(view)
  return (remarks.length === 0 ? lines : [...lines, '', ...remarks]).join('\n')
}

/** Describes a loss without its receiver. */
export function lossLine(loss: LossView): string {
  const topics = loss.topics.map(topic => printableName(topic)).join(', ')
  const times = new Set([loss.firstAtMs, loss.lastAtMs].map(dateTime))
  return `${[...times].join(' to ')} UTC: ${describeLoss(loss)}${topics === '' ? '' : ` (${topics})`}`
}

function remarksOn({ isTruncated, completeSinceMs, unresponsive, outdated }: LossesView): string[] {
  const remarks: string[] = []
  if (isTruncated)
    remarks.push(`only the latest ${limits.listedLossesMax} records are shown; use --client or --queue`)
  if (completeSinceMs !== null)
    remarks.push(
      `a node is at its limit of records, so losses before ${dateTime(completeSinceMs)} UTC may be missing`,
    )
  if (unresponsive.length > 0)
    remarks.push(`${unresponsive.join(', ')} did not respond, so losses may be missing`)
  if (outdated.length > 0) remarks.push(`${outdated.join(', ')}: this version keeps no loss records`)
  return remarks
}
