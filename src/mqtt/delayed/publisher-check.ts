/** Records who published a delayed message, and tells when it is due whether that publisher has lost access. */
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'
import type { Publication } from '../../../core/publication.ts'
import type { PublishOrigin } from '../publish-origin.ts'
import { isRemovedFileUser, loginOf, type PublishRequest } from '../session/stored-login.ts'
import type { EnvelopeHeader, PublisherRecord } from './envelope.ts'

/**
 * `topic` is TOPIC in `$delayed/N/TOPIC` after the hook, and `sent` is the message before it. Returns undefined for a publisher that is
 * not subject to access control.
 */
export function recordPublisher(
  policy: AccessPolicy,
  origin: PublishOrigin,
  topic: string,
  message: Publication,
  sent: PublishRequest,
): PublisherRecord | undefined {
  const { rights } = origin
  const login = origin.remote === undefined ? origin.login : loginOf(origin, policy)
  const { grant, stamp, username } = rights?.record?.() ?? {}
  if ((grant ?? username ?? login) === undefined) return undefined
  // A hook or rule may have given the message a topic or QoS that the ACL never allowed.
  const isAllowed = rights?.mayWrite(topic, message.qos, message.retain) === true
  return {
    rules: grant?.rules,
    stamp,
    allowedTopic: isAllowed ? topic : undefined,
    login,
    request:
      login?.remote === undefined ? undefined : { topic: sent.topic, qos: sent.qos, retain: sent.retain },
  }
}

/**
 * Returns a function that tells whether the user has been deleted or disabled, or may no longer write to the topic. For a user in
 * PostgreSQL, its first call starts to read the row, and it denies nothing until the row has arrived.
 */
export function revocationCheck(policyNow: () => AccessPolicy, header: EnvelopeHeader): () => boolean {
  const { clientId, username, qos, retain, publisher = {} } = header
  const { rules: stored, stamp, allowedTopic, login } = publisher
  const client = { clientId, username, stamp }
  const own = stored === undefined || stored === 'any' ? stored : policyNow().rules?.restoreAcl(stored)
  const isAclKnown = stored === undefined || own !== undefined
  return () => {
    const policy = policyNow()
    if (isRemovedFileUser(policy, username, login)) return true
    if (policy.rules?.users?.faultOf(client, own) === 'disabled') return true
    if (allowedTopic === undefined || !isAclKnown) return false
    return policy.rules?.rightsOf(client, own)?.mayWrite(allowedTopic, qos, retain) === false
  }
}
