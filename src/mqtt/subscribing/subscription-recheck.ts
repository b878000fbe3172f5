/** Asks the authorization service again about a session's subscriptions. Only a denial suspends one, and only an approval resumes it. */
import { within } from '../../../core/promises.ts'
import { batches } from '../../../core/collections/batches.ts'
import type { TopicRequest } from '../../../core/ports/topic-authorizer.ts'
import type { QoS } from '../../../core/qos.ts'
import { aclTopicOf, parseQueueFilter } from '../../../core/queues/queue-names.ts'
import type { ClaimingConnection } from '../connection/connect-request.ts'
import type { Session } from '../session/session.ts'
import { parseFilter } from '../session/shared-filter.ts'
import { automaticFilters } from './auto-subscribe.ts'

const CONCURRENT_REQUESTS = 8
/** How long CONNACK waits for the service. Later answers still apply. */
const RESUME_WAIT_MS = 3000

/** Like the ACLs, the authorization service sees one topic for all the ways of reading a queue. */
export function subscribeRequestOf(text: string, qos: QoS): TopicRequest {
  const queue = parseQueueFilter(text)
  const { filter, group } = parseFilter(text) ?? { filter: text, group: undefined }
  return { action: 'subscribe', topic: queue ? aclTopicOf(queue.name) : filter, group, qos, retain: false }
}

/** Returns undefined if there is nothing to ask. Otherwise CONNACK must wait, so that the backlog of a denied subscription is not sent. */
export function recheckResumed(connection: ClaimingConnection, session: Session): Promise<void> | undefined {
  // Without a service, nothing else would end a stored denial.
  if (connection.authorization === undefined) session.endSuspensions()
  if (connection.authorization === undefined || session.subscriptions.size === 0) return undefined
  return within(connection.services.clock, RESUME_WAIT_MS, recheckSubscriptions(connection, session))
}

/**
 * Stops at the first failure of the service. Calls `onChanged` when it has suspended or resumed subscriptions. May never resolve once the
 * connection has closed.
 */
export async function recheckSubscriptions(
  connection: ClaimingConnection,
  session: Session,
  onChanged?: () => void,
): Promise<void> {
  const automatic = automaticFilters(connection)
  const subscriptions = [...session.subscriptions].filter(([text]) => !automatic.includes(text))
  for (const batch of batches(subscriptions, CONCURRENT_REQUESTS, Infinity, () => 0)) {
    const answers = await Promise.all(
      batch.map(async ([text, { qos }]) => {
        const answer = await connection.authorization?.recheck(subscribeRequestOf(text, qos))
        return [text, answer] as const
      }),
    )
    if (connection.state === 'closed') return
    const changed = answers.filter(
      ([text, answer]) => typeof answer === 'boolean' && session.setSuspended(text, !answer),
    )
    for (const [text, answer] of changed)
      if (answer === false) connection.services.refused.deniedByService(connection, text)
    if (changed.length > 0) {
      session.saveRecord()
      onChanged?.()
    }
    if (answers.some(([, answer]) => typeof answer !== 'boolean')) return
  }
}
