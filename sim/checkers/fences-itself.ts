import type { ConnectionRecord, History } from '../clients/history.ts'
import type { IncarnationLeases } from '../world/lease-log.ts'
import { type Checker, seconds, type Span, type Violation } from './checker.ts'

/** Something that a suspended node must not do (PROTOCOL 3.2). */
interface GuardedAction {
  readonly what: string
  readonly atMs: number
}

/**
 * Invariant 15 (self-fencing): an incarnation writes a guarded packet only while it holds a lease, or a peer lease from each of its
 * witnesses, whether or not another node took over its sessions. The same holds for the actions of a promoted replica.
 * Only the first violation is reported for each incarnation and kind of action.
 */
export const fencesItself: Checker = ({ history, incarnations }) => {
  const actions = new Map<IncarnationLeases, GuardedAction[]>(
    incarnations.map(one => [one, one.actedMs.map(atMs => ({ what: 'acted as a promoted replica', atMs }))]),
  )
  for (const { connection, kind, writtenMs } of guardedPackets(history)) {
    const writer = incarnations.findLast(
      ({ machine, isPromoted, startedMs }) =>
        machine === connection.nodeId && !isPromoted && startedMs <= writtenMs,
    )
    if (writer !== undefined)
      actions.get(writer)?.push({ what: `sent ${kind} to ${connection.clientId}`, atMs: writtenMs })
  }
  const violations: Violation[] = []
  for (const [incarnation, all] of actions) {
    const reported = new Set<string>()
    for (const { what, atMs } of all) {
      if (reported.has(what) || covers(incarnation.leases, atMs)) continue
      const lacking = lackingPeerLease(incarnation, incarnations, atMs)
      if (lacking === undefined) continue
      reported.add(what)
      const endedMs = incarnation.leases.findLast(({ fromMs }) => fromMs <= atMs)?.toMs
      const detail = `${incarnation.name} ${what} at ${seconds(atMs)}: its lease ended at ${seconds(endedMs)} and ${lacking}`
      violations.push({ invariant: 15, atMs, detail })
    }
  }
  return violations
}

function* guardedPackets({ connections, acknowledgements, deliveries }: History): Iterable<{
  readonly connection: ConnectionRecord
  readonly kind: string
  readonly writtenMs: number
}> {
  for (const connection of connections) {
    const { reasonCode, connackWrittenMs: writtenMs } = connection
    if (reasonCode === 0 && writtenMs !== undefined) yield { connection, kind: 'connack', writtenMs }
  }
  yield* acknowledgements
  for (const { connection, qos, writtenMs } of deliveries)
    if (qos > 0) yield { connection, kind: `a QoS ${qos} message`, writtenMs }
}

/** Returns why peer leases did not cover the incarnation at `atMs`, or undefined if they did. */
function lackingPeerLease(
  { name, witnessLists }: IncarnationLeases,
  incarnations: readonly IncarnationLeases[],
  atMs: number,
): string | undefined {
  const { witnesses = [] } = witnessLists.findLast(list => list.atMs <= atMs) ?? {}
  if (witnesses.length === 0) return 'it had no witnesses'
  const lacking = witnesses.find(witness => {
    const granted = incarnations.find(other => other.name === witness)?.granted ?? []
    return !covers(
      granted.filter(({ holder }) => holder === name),
      atMs,
    )
  })
  return lacking && `it held no peer lease from ${lacking}`
}

function covers(spans: readonly Span[], atMs: number): boolean {
  return spans.some(({ fromMs, toMs }) => fromMs <= atMs && atMs < toMs)
}
