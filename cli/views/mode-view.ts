import type { ModeStatusView } from '../../src/schemas/admin/mode.ts'
import { dateTime } from '../../core/time-text.ts'
import { printable } from './table.ts'

export function renderModeProgress({ switch: current }: ModeStatusView): string {
  if (current === null) return 'the switch to begin'
  const { from, to, phase, done, members } = current
  const left = members.filter(nodeId => !done.includes(nodeId))
  const waiting = left.length === 0 ? '' : `, waiting for ${left.join(', ')}`
  return `${from} → ${to}, ${phase}: ${done.length} of ${members.length} members done${waiting}`
}

/** Renders the output of `grapevine mode get`. */
export function renderMode(status: ModeStatusView): string {
  const { mode, epoch, nodeId, paused } = status
  const pause =
    paused === undefined
      ? []
      : [`${nodeId} has paused its subscription writes and uses the mesh links: ${printable(paused)}`]
  return [`mode ${mode} (epoch ${epoch})`, ...pause, ...switchLines(status)].join('\n')
}

/** Describes the switch in progress and the last one, if any. */
export function switchLines(status: ModeStatusView): string[] {
  return [
    ...(status.switch === null ? [] : [`switching ${renderModeProgress(status)}`]),
    ...(status.last === null ? [] : [`last switch: ${renderPastSwitch(status.last)}`]),
  ]
}

export function renderPastSwitch(last: NonNullable<ModeStatusView['last']>): string {
  const { from, to, outcome, reason, startedAtMs, endedAtMs } = last
  const seconds = (Math.max(0, endedAtMs - startedAtMs) / 1000).toFixed(1)
  const why = reason === null ? '' : `: ${printable(reason)}`
  return `${from} → ${to} ${outcome} after ${seconds} s, ${dateTime(endedAtMs)} UTC${why}`
}
