import { payloadOf, type DeliveryRecord } from '../clients/history.ts'
import type { Checker, Outcome, Revocation } from './checker.ts'

/** No broker writes a message to a user between a confirmed revocation and the next attempt to restore its access. */
export const revocationHolds: Checker = outcome =>
  (outcome.namespaces ?? []).flatMap(({ tenant, history, revocations }) =>
    history.deliveries.flatMap(delivery => {
      const { writtenMs } = delivery
      const revocation = revocations.find(
        ({ confirmedMs, untilMs }) => confirmedMs < writtenMs && writtenMs < untilMs,
      )
      if (revocation === undefined || couldNotKnow(delivery, revocation, outcome)) return []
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

/** True for the two exceptions of PROTOCOL 15.19. Neither applies to a process that confirmed the revocation. */
function couldNotKnow(
  { connection: { nodeId, connackWrittenMs = Infinity }, qos, writtenMs }: DeliveryRecord,
  { requestedMs, confirmedMs, confirmedBy }: Revocation,
  { starts, storeReplacedMs }: Outcome,
): boolean {
  const isSince = (atMs: number): boolean => requestedMs <= atMs && atMs <= writtenMs
  const wasAbsent = !confirmedBy.includes(nodeId)
  if (wasAbsent && qos === 0 && connackWrittenMs < confirmedMs) return true
  const hasRestarted = starts.some(start => start.nodeId === nodeId && isSince(start.atMs))
  return (wasAbsent || hasRestarted) && storeReplacedMs.some(isSince)
}

function describe(
  { clientId, payload, topic, connection }: DeliveryRecord,
  tenant = 'the root namespace',
): string {
  return `${clientId} of ${tenant} received ${payload} on ${topic} from ${connection.nodeId}`
}
