import { History } from '../clients/history.ts'
import { acknowledgedMeansKept } from './acknowledged-means-kept.ts'
import { type AvailabilityOutcome, type Checker, type Probe, seconds } from './checker.ts'
import { exactlyOnce } from './exactly-once.ts'

/** Covers the removal of a lagging replica, the switch to an outbox and a SUBACK barrier's timeout, one after the other. */
const PROBE_DEADLINE_MS = 5000
/** Time after the end of a disk fault within which its machine must serve clients again. */
export const RECOVERY_DEADLINE_MS = 20_000

/** Invariant 27: a disk fault stays on its machine, and the cluster recovers from it without an operator. */
export const staysAvailable: Checker = outcome => {
  const { availability, endMs } = outcome
  if (availability === undefined) return []
  const late = availability.probes.flatMap(probe => {
    const { description, startMs, completedMs } = probe
    const dueMs = deadlineOf(probe, availability)
    if (dueMs > availability.firstOtherFaultMs || Math.min(completedMs, endMs) <= dueMs) return []
    const result = completedMs === Infinity ? 'failed' : `took ${seconds(completedMs - startMs)} s`
    return [{ invariant: 27, atMs: startMs, detail: `${description} at ${seconds(startMs)} ${result}` }]
  })
  const warnings = availability.warnings.map(detail => ({ invariant: 27, atMs: endMs, detail }))
  // Probes also retain their messages, and the stored message that a SUBSCRIBE returns is not a duplicate of the live one.
  const deliveries = availability.history.deliveries.filter(({ isRetained }) => !isRetained)
  const ofProbes = { ...outcome, history: Object.assign(new History(), availability.history, { deliveries }) }
  return [...late, ...warnings, ...acknowledgedMeansKept(ofProbes), ...exactlyOnce(ofProbes)]
}

/** Returns Infinity for a probe that needs a faulty machine. */
function deadlineOf({ machines, isRoaming, startMs }: Probe, { faults }: AvailabilityOutcome): number {
  let dueMs = startMs + PROBE_DEADLINE_MS
  for (const { machine, fromMs, toMs, sessionOutageMs, peerOutageMs } of faults) {
    const recoveredMs = toMs + RECOVERY_DEADLINE_MS
    if (fromMs > dueMs || recoveredMs < startMs) continue
    if (machines.includes(machine) || (peerOutageMs > 0 && startMs < fromMs + peerOutageMs)) return Infinity
    if (isRoaming) dueMs = Math.max(dueMs, Math.min(fromMs + sessionOutageMs, recoveredMs))
  }
  return dueMs
}
