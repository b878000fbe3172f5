import type { ConnectionRecord } from '../clients/history.ts'
import { type Checker, type Outcome, seconds, type Span, type Violation } from './checker.ts'
import { isWillDestroyed } from './destroyed-will.ts'

/** Time from the end of a will delay to delivery without faults: a few hops and one retransmission. */
const PROMPT_MS = 5000
/** 1.5 times the clients' keep-alive, after which a broker notices a client that left without closing its socket. */
const KEEP_ALIVE_TIMEOUT_MS = 45_000
/**
 * Allowance after a fault that may have killed a node: the sum of its lease (10 s), the replacement of a leader that also died
 * (12 s), the grace period for the node's return (3 s), a first attempt to publish the will that other nodes do not accept (10 s),
 * and the leader's retry (30 s).
 */
const AFTER_FAULT_MS = 65_000
/** Time allowed for a broker that has read a DISCONNECT to delete the will from the coordination store. */
const DISCONNECT_RECORDED_MS = 1000
/** Longest time for which a node pursues the claim of a CONNECT, even if its connection has closed. */
const CLAIM_MS = 30_000
/** Longest delay tolerated after a will is due. Each fault lasts under 30 s, so a leader should publish the will between faults. */
const LATEST_MS = 600_000

/**
 * Invariant 11: a will is published in time after its connection is lost, and not before its delay ends. It is never
 * published if the broker read a DISCONNECT or the client resumed its session within the delay. `exactlyOnce` checks
 * that it is published once. A will is due as soon as its session ends, whatever the client does next. Exempt: wills for which
 * `isFromRestoredBackup` or `isWillDestroyed` holds, and a DISCONNECT that a fault may have kept the broker from recording in the store.
 *
 * Normally a delay starts no earlier than the broker's last write to the connection. If a fault made other nodes consider the
 * broker dead, the delay starts then, although pings may still be answered (PROTOCOL 3). The leader times a dead node's
 * wills by wall clocks, so clock skew is tolerated up to the length of the delay.
 */
export const willsFire: Checker = (outcome, onExempt) => {
  const { history, endMs } = outcome
  const got = new Map<string, number>()
  for (const { payload, atMs } of history.deliveries)
    if (payload.startsWith('will:') && !got.has(payload)) got.set(payload, atMs)
  const watched = history.subscriptions.find(
    ({ filter, clientId }) => filter === 'w/+' && clientId === 'will-watch',
  )
  const violations: Violation[] = []
  if (watched === undefined || watched.endedMs !== undefined) return violations
  for (const connection of history.connections) {
    const { will, reasonCode, connackMs, abandonedMs, number } = connection
    if (will === undefined || reasonCode !== 0 || connackMs === undefined) continue
    const lostMs = abandonedMs ?? connection.closedMs
    if ((lostMs ?? Infinity) < watched.subackMs) continue
    const gotMs = got.get(will.payload)
    if (gotMs !== undefined) {
      const complaint = isFromRestoredBackup(outcome, connection, gotMs)
        ? undefined
        : (reasonForbidden(outcome, connection, gotMs) ?? reasonMistimed(outcome, connection, gotMs))
      if (complaint !== undefined)
        violations.push({ invariant: 11, atMs: gotMs, detail: `${will.payload} arrived ${complaint}` })
      continue
    }
    if (lostMs === undefined || connection.disconnectSentMs !== undefined) continue
    const deadlineMs = latestMs(outcome, connection, lostMs)
    const next = nextConnection(history.connections, connection)
    const isResumed = next !== undefined && next.sessionPresent && next.connectSentMs <= deadlineMs
    if (deadlineMs >= endMs || isResumed) continue
    if (isWillDestroyed(connection, history, outcome)) onExempt?.('erased-will')
    else {
      const detail =
        `${will.payload} had not arrived by ${seconds(deadlineMs)}, although connection ${number} was lost at ` +
        `${seconds(lostMs)} and its client had not resumed the session`
      violations.push({ invariant: 11, atMs: deadlineMs, detail })
    }
  }
  return violations
}

/** True if the store was replaced between the connection's end and the will's delivery: a restored backup contains old wills. */
function isFromRestoredBackup(
  { storeReplacedMs }: Outcome,
  { closedMs }: ConnectionRecord,
  gotMs: number,
): boolean {
  return closedMs !== undefined && storeReplacedMs.some(atMs => atMs >= closedMs && atMs <= gotMs)
}

/** Returns why the will should never have been published, or undefined if it was allowed. */
function reasonForbidden(outcome: Outcome, connection: ConnectionRecord, gotMs: number): string | undefined {
  const { number, closedMs, disconnectReadMs } = connection
  if (closedMs === undefined) return `while connection ${number} was open`
  if (disconnectReadMs !== undefined && wasDisconnectKnown(outcome, disconnectReadMs, gotMs))
    return `though the broker read the DISCONNECT of connection ${number} at ${seconds(disconnectReadMs)}`
  // Without a delay, a takeover by a later connection also publishes the will.
  if (connection.will?.delaySeconds === 0) return undefined
  const dueMs = earliestMs(outcome, connection)
  const back = nextConnection(outcome.history.connections, connection)
  if (back === undefined || !back.sessionPresent || (back.connackWrittenMs ?? Infinity) >= dueMs)
    return undefined
  return (
    `though the client of connection ${number} reconnected at ${seconds(back.connackWrittenMs)}, before the will ` +
    `was due at ${seconds(dueMs)}`
  )
}

/** Returns why `gotMs` is too early or too late for the will, or undefined if it is on time. */
function reasonMistimed(outcome: Outcome, connection: ConnectionRecord, gotMs: number): string | undefined {
  const dueMs = Math.min(earliestMs(outcome, connection), cleanStartMs(outcome, connection))
  if (gotMs < dueMs) return `${seconds(dueMs - gotMs)} s before its delay was over`
  const lostMs = connection.abandonedMs ?? connection.closedMs
  if (lostMs === undefined) return undefined
  const deadlineMs = latestMs(outcome, connection, lostMs)
  return gotMs > deadlineMs
    ? `at ${seconds(gotMs)}, ${seconds(gotMs - deadlineMs)} s after the deadline for a connection lost at ` +
        seconds(lostMs)
    : undefined
}

/**
 * True if any node publishing the will by `gotMs` must have known of the DISCONNECT read at `readMs`. False if the
 * will arrived first, or if a fault may have kept the broker from updating the store until the broker was declared dead.
 */
function wasDisconnectKnown({ faultPeriods }: Outcome, readMs: number, gotMs: number): boolean {
  if (gotMs <= readMs) return false
  return !faultPeriods.some(
    ({ fromMs, toMs }) =>
      fromMs <= readMs + DISCONNECT_RECORDED_MS &&
      toMs >= readMs &&
      gotMs <= endOfFaults(faultPeriods, toMs) + AFTER_FAULT_MS,
  )
}

/** Returns the first time from `startMs` on at which no fault is active. Overlapping faults count as one. */
function endOfFaults(faultPeriods: readonly Span[], startMs: number): number {
  const active = faultPeriods.find(({ fromMs, toMs }) => fromMs <= startMs && toMs > startMs)
  return active === undefined ? startMs : endOfFaults(faultPeriods, active.toMs)
}

/** The will delay, or the session expiry interval if that is shorter [MQTT-3.1.2-8]. */
function delayMsOf({ will, expirySeconds }: ConnectionRecord): number {
  return Math.min(will?.delaySeconds ?? 0, expirySeconds) * 1000
}

/** When a Clean Start may first have ended the connection's session; Infinity if none did. An earlier CONNECT may still be claiming it. */
function cleanStartMs({ history }: Outcome, connection: ConnectionRecord): number {
  const isEffectiveLater = ({
    number,
    connackWrittenMs,
    connectReadMs = -Infinity,
  }: ConnectionRecord): boolean =>
    number > connection.number ||
    (connackWrittenMs ?? connectReadMs + CLAIM_MS) > (connection.connackWrittenMs ?? 0)
  const first = history.connections.find(
    other => other.clientId === connection.clientId && other.cleanStart && isEffectiveLater(other),
  )
  return first?.connectSentMs ?? Infinity
}

function earliestMs({ faultPeriods, clockAheadMs }: Outcome, connection: ConnectionRecord): number {
  const { connackWrittenMs = 0, lastWrittenMs = 0 } = connection
  const faultsMs = faultPeriods.filter(({ toMs }) => toMs > connackWrittenMs).map(({ fromMs }) => fromMs)
  const lostMs = Math.min(lastWrittenMs, Math.max(connackWrittenMs, Math.min(...faultsMs)))
  const delayMs = delayMsOf(connection)
  return lostMs + delayMs - Math.min(clockAheadMs, delayMs)
}

function latestMs(
  { faultPeriods, clockAheadMs }: Outcome,
  connection: ConnectionRecord,
  lostMs: number,
): number {
  const ownMs = delayMsOf(connection)
  const delayMs = ownMs + Math.min(clockAheadMs, ownMs)
  const dueMs = lostMs + delayMs + (connection.isLeftOpen ? KEEP_ALIVE_TIMEOUT_MS : 0)
  return Math.min(afterFaults(faultPeriods, dueMs + PROMPT_MS, delayMs), dueMs + LATEST_MS)
}

/** Extends the deadline for every fault that starts before it, since each may restart the will delay. */
function afterFaults(faultPeriods: readonly Span[], calmMs: number, delayMs: number): number {
  let deadlineMs = calmMs
  for (const { fromMs, toMs } of faultPeriods.toSorted((a, b) => a.fromMs - b.fromMs)) {
    if (fromMs <= deadlineMs) deadlineMs = Math.max(deadlineMs, toMs + delayMs + AFTER_FAULT_MS)
  }
  return deadlineMs
}

/** Returns the client's next accepted connection. */
function nextConnection(
  connections: readonly ConnectionRecord[],
  { clientId, number }: ConnectionRecord,
): ConnectionRecord | undefined {
  return connections.find(
    other => other.clientId === clientId && other.number > number && other.reasonCode === 0,
  )
}
