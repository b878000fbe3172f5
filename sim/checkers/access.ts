import { payloadOf, type DeliveryRecord, type History } from '../clients/history.ts'
import type { Checker, Outcome, Revocation } from './checker.ts'

/** No broker writes a message to a user between a confirmed revocation and the next attempt to restore its access. */
export const revocationHolds: Checker = outcome =>
  (outcome.namespaces ?? []).flatMap(({ tenant, history, revocations }) =>
    history.deliveries.flatMap(delivery => {
      const { writtenMs } = delivery
      const revocation = revocations.find(
        ({ confirmedMs, untilMs }) => confirmedMs < writtenMs && writtenMs < untilMs,
      )
      if (revocation === undefined) return []
      if (
        isFromSuspendedNode(delivery, revocation, history) ||
        isFromReplacedStore(delivery, revocation, outcome)
      )
        return []
      const afterMs = Math.round(writtenMs - revocation.confirmedMs)
      const detail = `${describe(delivery, tenant)} ${afterMs} ms after a confirmed revocation (${revocation.how})`
      return { invariant: 19, atMs: writtenMs, detail }
    }),
  )

/** Every message that a client receives was published in its own namespace. */
export const tenantsAreIsolated: Checker = ({ namespaces = [] }) =>
  namespaces.flatMap(({ tenant, history }) => {
    const own = new Set(history.publishes.map(({ publisher, sequence }) => payloadOf(publisher, sequence)))
    return history.deliveries
      .filter(({ payload }) => !own.has(payload))
      .map(delivery => ({
        invariant: 25,
        atMs: delivery.atMs,
        detail: `${describe(delivery, tenant)}, which was not published in its namespace`,
      }))
  })

/** The first exception of PROTOCOL 15.19. It does not cover a message that a member received after the confirmation. */
function isFromSuspendedNode(
  { connection: { nodeId, connackWrittenMs = Infinity }, payload, qos, writtenMs }: DeliveryRecord,
  { confirmedMs, resumedMs }: Revocation,
  { publishes }: History,
): boolean {
  if (qos > 0 || connackWrittenMs > confirmedMs || writtenMs >= (resumedMs.get(nodeId) ?? 0)) return false
  const { sends = [] } =
    publishes.find(({ publisher, sequence }) => payloadOf(publisher, sequence) === payload) ?? {}
  return sends.some(({ connection, atMs }) => resumedMs.has(connection.nodeId) || atMs < confirmedMs)
}

/** The second exception of PROTOCOL 15.19. It does not cover a process that confirmed the revocation. */
function isFromReplacedStore(
  { connection: { nodeId }, writtenMs }: DeliveryRecord,
  { requestedMs, confirmedBy }: Revocation,
  { starts, storeReplacedMs }: Outcome,
): boolean {
  const isSince = (atMs: number): boolean => requestedMs <= atMs && atMs <= writtenMs
  const hasRestarted = starts.some(start => start.nodeId === nodeId && isSince(start.atMs))
  return (hasRestarted || !confirmedBy.includes(nodeId)) && storeReplacedMs.some(isSince)
}

function describe(
  { clientId, payload, topic, connection }: DeliveryRecord,
  tenant = 'the root namespace',
): string {
  return `${clientId} of ${tenant} received ${payload} on ${topic} from ${connection.nodeId}`
}
