/** Records who published a delayed message, and tells when it is due whether that publisher has lost access. */
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'
import type { Publication } from '../../../core/publication.ts'
import type { PublishOrigin } from '../publish-origin.ts'
import { isFileUser, isRemovedFileUser } from '../session/removed-users.ts'
import type { EnvelopeHeader, PublisherRecord } from './envelope.ts'

/** `topic` is TOPIC in `$delayed/N/TOPIC`. Returns undefined for a publisher that is not subject to access control. */
export function recordPublisher(
  policy: AccessPolicy,
  { rights, username }: PublishOrigin,
  topic: string,
  message: Publication,
): PublisherRecord | undefined {
  const { grant, stamp, username: known } = rights?.record?.() ?? {}
  if (grant === undefined && known === undefined) return undefined
  // A hook or rule may have given the message a topic or QoS that the ACL never allowed.
  const isAllowed = rights?.mayWrite(topic, message.qos, message.retain) === true
  return {
    rules: grant?.rules,
    stamp,
    allowedTopic: isAllowed ? topic : undefined,
    isFileUser: isFileUser(policy, username) || undefined,
  }
}

/**
 * Returns a function that tells whether the user has been deleted or disabled, or may no longer write to the topic. For a user in
 * PostgreSQL, its first call starts to read the row, and it denies nothing until the row has arrived.
 */
export function revocationCheck(policyNow: () => AccessPolicy, header: EnvelopeHeader): () => boolean {
  const { clientId, username, qos, retain, publisher = {} } = header
  const { rules: stored, stamp, allowedTopic, isFileUser: wasFileUser } = publisher
  const client = { clientId, username, stamp }
  const own = stored === undefined || stored === 'any' ? stored : policyNow().rules?.restoreAcl(stored)
  const isAclKnown = stored === undefined || own !== undefined
  return () => {
    const policy = policyNow()
    if (wasFileUser === true && isRemovedFileUser(policy, username)) return true
    if (policy.rules?.users?.faultOf(client, own) === 'disabled') return true
    if (allowedTopic === undefined || !isAclKnown) return false
    return policy.rules?.rightsOf(client, own)?.mayWrite(allowedTopic, qos, retain) === false
  }
}
