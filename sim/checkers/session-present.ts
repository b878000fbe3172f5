import type { ConnectionRecord } from '../clients/history.ts'
import { type Checker, type Outcome, seconds, SKEW_MAX_MS, type Violation } from './checker.ts'

/** Tolerance for early session expiry: the broker may see a disconnect before the client does, and wall clocks may differ. */
const EARLY_MS = 2000
/**
 * Tolerance for late session expiry: a broker resumes a session for up to 2 s after its expiry, and notices a disconnect after the client.
 */
const LATE_MS = 3000
/** 1.5 times the clients' keep-alive, after which a broker notices a client that left without closing its socket. */
const KEEP_ALIVE_TIMEOUT_MS = 45_000
/** Time allowed for a broker to commit a change that no response waits for: a session's announcement, or its end by DISCONNECT. */
const RECORDED_MS = 1000

/**
 * Invariant 8: Session Present tells whether a session existed, also for client ids that several clients use at once. It must be 1
 * unless the session may have ended or be unannounced, and 0 unless it may still exist and may have been announced.
 */
export const sessionPresentIsTrue: Checker = outcome => {
  const violations: Violation[] = []
  for (const [clientId, connections] of Map.groupBy(outcome.history.connections, one => one.clientId)) {
    const accepted = connections
      .filter(({ reasonCode, connackWrittenMs }) => reasonCode === 0 && connackWrittenMs !== undefined)
      .sort((a, b) => (a.connackWrittenMs ?? 0) - (b.connackWrittenMs ?? 0))
    accepted.forEach((connection, index) => {
      const { sessionPresent, connackWrittenMs: atMs = 0, number, nodeId } = connection
      const before = accepted[index - 1]
      const recent = connections.filter(
        other => other === before || mayFollow(outcome, other, before, connection),
      )
      const complaint = sessionPresent
        ? reasonAbsent(outcome, connection, recent)
        : reasonPresent(outcome, connection, before, recent)
      if (complaint === undefined) return
      const detail = `${nodeId} answered connection ${number} of ${clientId} at ${seconds(atMs)} with Session Present ${Number(sessionPresent)}, though ${complaint}`
      violations.push({ invariant: 8, atMs, detail })
    })
  }
  return violations
}

/**
 * True if `other` may have changed the session after `before`, the previously accepted connection, and before `connection` was accepted.
 */
function mayFollow(
  outcome: Outcome,
  other: ConnectionRecord,
  before: ConnectionRecord | undefined,
  connection: ConnectionRecord,
): boolean {
  if (other === connection || other.connectSentMs >= (connection.connackWrittenMs ?? 0)) return false
  // CONNECTs can be answered out of order, and even a refused one may have created a session.
  return (
    before === undefined ||
    settledMs(outcome, other) >=
      (other.reasonCode === 0 ? (before.connackWrittenMs ?? 0) : before.connectSentMs)
  )
}

/** When the node answered the CONNECT or, failing that, read it or exited. A starting or paused node reads a CONNECT late. */
function settledMs({ starts }: Outcome, connection: ConnectionRecord): number {
  const { nodeId, connectSentMs, connectReadMs, disconnectReadMs, connackWrittenMs } = connection
  const restartedMs = starts.find(start => start.nodeId === nodeId && start.atMs > connectSentMs)?.atMs
  return connackWrittenMs ?? disconnectReadMs ?? connectReadMs ?? restartedMs ?? Infinity
}

/** Returns why a session must have existed, or undefined if Session Present 0 is allowed. */
function reasonPresent(
  outcome: Outcome,
  { cleanStart, connackWrittenMs = 0 }: ConnectionRecord,
  before: ConnectionRecord | undefined,
  recent: readonly ConnectionRecord[],
): string | undefined {
  if (cleanStart || before === undefined || before.expirySeconds === 0) return undefined
  if (mayBeUnannounced(outcome, before)) return undefined
  const mayHaveEnded = recent.some(
    other => other.endsSession || leftMs(other) + other.expirySeconds * 1000 - EARLY_MS <= connackWrittenMs,
  )
  return mayHaveEnded ? undefined : 'a session existed'
}

/** True if a fault may have lost the record that this connection's CONNACK announced a new session. A SUBACK proves its commit. */
function mayBeUnannounced({ history, faultPeriods }: Outcome, connection: ConnectionRecord): boolean {
  const { sessionPresent, connackWrittenMs = 0 } = connection
  if (sessionPresent || history.subscriptions.some(granted => granted.connection === connection)) return false
  return faultPeriods.some(
    ({ fromMs, toMs }) => fromMs <= connackWrittenMs + RECORDED_MS && toMs >= connackWrittenMs,
  )
}

/** Returns why no session can have existed, or undefined if Session Present 1 is allowed. */
function reasonAbsent(
  outcome: Outcome,
  { cleanStart, connectSentMs }: ConnectionRecord,
  recent: readonly ConnectionRecord[],
): string | undefined {
  if (cleanStart) return 'it requested Clean Start'
  const persistent = recent.filter(({ expirySeconds }) => expirySeconds > 0)
  if (persistent.length === 0) return 'no session existed'
  if (recent.every(({ reasonCode = 0 }) => reasonCode !== 0)) return 'every earlier CONNECT was refused'
  const endedMs = Math.max(...persistent.map(other => latestEndMs(outcome, other)))
  return endedMs < connectSentMs ? `its session had ended by ${seconds(endedMs)}` : undefined
}

/** The latest time at which the connection's session ends, unless a later CONNECT resumes it. */
function latestEndMs(outcome: Outcome, connection: ConnectionRecord): number {
  const {
    endsSession,
    disconnectReadMs,
    connackWrittenMs = Infinity,
    connectReadMs = 0,
    connectSentMs,
  } = connection
  const faults = outcome.faultPeriods
    .filter(({ toMs }) => toMs >= connectSentMs)
    .sort((a, b) => a.fromMs - b.fromMs)
  if (endsSession && disconnectReadMs !== undefined && disconnectReadMs >= connackWrittenMs) {
    const isRecorded = !faults.some(
      ({ fromMs, toMs }) => fromMs <= disconnectReadMs + RECORDED_MS && toMs >= disconnectReadMs,
    )
    if (isRecorded) return disconnectReadMs
  }
  const lingerMs =
    (connection.isLeftOpen ? KEEP_ALIVE_TIMEOUT_MS : 0) + connection.expirySeconds * 1000 + LATE_MS
  let endMs = Math.max(leftMs(connection), connectReadMs, connection.connackWrittenMs ?? 0) + lingerMs
  // A fault may keep the broker from noticing the disconnect, and a restart or failover starts the interval again.
  for (const { fromMs, toMs } of faults) {
    if (fromMs > endMs) break
    endMs = outcome.downtimeErrorMs > SKEW_MAX_MS ? Infinity : Math.max(endMs, toMs + lingerMs)
  }
  return endMs
}

/** When the client stopped using the connection; Infinity if it never did. */
function leftMs({ abandonedMs, disconnectSentMs, closedMs }: ConnectionRecord): number {
  return Math.min(abandonedMs ?? Infinity, disconnectSentMs ?? Infinity, closedMs ?? Infinity)
}
