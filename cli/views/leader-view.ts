import type { LeaderView } from '../../src/schemas/admin/cluster.ts'
import { counted } from '../../core/plural.ts'
import { dateTime, duration } from '../../core/time-text.ts'
import { indentedTable, mebibytes } from './table.ts'

type Census = NonNullable<LeaderView['census']>

export function renderLeader(view: LeaderView, nowMs: number): string {
  const { nodeId, leader, term, sinceMs, previous, duties, census } = view
  const now =
    leader === null
      ? 'no leader; one is elected as soon as a node can write to the coordination store'
      : `${leader} is the leader${term === null ? '' : `, term ${term}`}` +
        (sinceMs === null ? '' : `, since ${dateTime(sinceMs)} UTC (${duration(nowMs - sinceMs)})`)
  const did =
    `${nodeId} as leader since its start: ${counted(duties.sessionsEnded, 'expired session')} of dead nodes removed, ` +
    `${counted(duties.willsPublished, 'will')} published, ${counted(duties.keysDeleted, 'key')} cleaned up, ` +
    `${counted(duties.compactions, 'compaction')} (${duties.compactionsFailed} failed)`
  const rows = previous.map(past => [
    past.leader,
    String(past.term),
    dateTime(past.sinceMs),
    duration(past.untilMs - past.sinceMs),
  ])
  const before = [
    '',
    `previous terms seen by ${nodeId}`,
    ...indentedTable([['LEADER', 'TERM', 'SINCE', 'FOR'], ...rows]),
  ]
  const found = census === null ? [elsewhere(view)] : renderCensus(census, nowMs)
  return [now, did, ...found, ...(rows.length === 0 ? [] : before)].join('\n')
}

function elsewhere({ leader }: LeaderView): string {
  return leader === null
    ? 'sessions per node and the size of the store are available once a leader is elected'
    : `sessions per node and the size of the store: run this command against ${leader}`
}

function renderCensus({ sessions, countedAtMs, store, dead }: Census, nowMs: number): string[] {
  const size =
    store === null
      ? 'the coordination store has not reported its size yet'
      : `coordination store: ${mebibytes(store.sizeInUseBytes)} in use of ${mebibytes(store.sizeBytes)} on disk` +
        (store.quotaBytes === null ? '' : `, quota ${mebibytes(store.quotaBytes)}`) +
        (store.alarm === null ? '' : `; it rejects writes: ${store.alarm}`)
  const gone = dead.map(
    ({ nodeId, atMs }) =>
      `${nodeId} has been down for ${duration(nowMs - atMs)}; cleanup of its sessions and wills is pending`,
  )
  if (sessions === null || countedAtMs === null) return [size, ...gone, 'sessions have not been counted yet']
  const rows = sessions.map(({ nodeId, sessions: count }) => [nodeId, String(count)])
  const title = `sessions in the store, counted ${duration(nowMs - countedAtMs)} ago`
  return [size, ...gone, '', title, ...indentedTable([['NODE', 'SESSIONS'], ...rows])]
}
