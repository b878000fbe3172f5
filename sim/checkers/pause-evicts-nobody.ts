import { seconds, type Checker } from './checker.ts'

/** A failover may follow its cause by twice the lease TTL (PROTOCOL 16.6 and 16.7). */
const LATE_FAILOVER_MS = 20_000

/** Invariant 21: no node is failed over after a pause of the whole cluster, unless another fault can explain it. */
export const pauseEvictsNobody: Checker = ({ plannedFaults, permanentEnds }) =>
  permanentEnds.flatMap(({ nodeId, atMs }) => {
    const [cause, ...others] = plannedFaults.filter(
      ({ fromMs, toMs }) => fromMs <= atMs && atMs <= toMs + LATE_FAILOVER_MS,
    )
    if (cause?.isCommonPause !== true || others.length > 0) return []
    // The pause also postpones a failover that was pending when it began.
    if (
      plannedFaults.some(
        ({ fromMs, toMs }) => fromMs < cause.fromMs && cause.fromMs <= toMs + LATE_FAILOVER_MS,
      )
    )
      return []
    const detail = `${nodeId} was failed over after the whole cluster paused at ${seconds(cause.fromMs)}`
    return [{ invariant: 21, atMs, detail }]
  })
