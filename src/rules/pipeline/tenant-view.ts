/** Shows the pipeline a tenant's message under local names, and keeps its results inside that tenant. */
import type { Refusal } from '../../../core/ports/local-publisher.ts'
import type { MessageOrigin, RuleOutput } from '../../../core/ports/rules.ts'
import type { Publication } from '../../../core/publication.ts'
import { fullTopic, localClientId, localName, localTopic } from '../../../core/directory/tenant-names.ts'
import { isTooLong } from '../../../core/topic.ts'
import { withMarkersFor } from '../../mqtt/bridges/loop-marker.ts'
import { refusals } from '../../mqtt/publish-refusals.ts'

/** Undefined for the root namespace, in which these functions change nothing. */
type Tenant = string | undefined

/** A publisher from outside the tenant has no names here, so that it cannot pass for one of the tenant's users. */
export function localOrigin(tenant: Tenant, origin: MessageOrigin): MessageOrigin {
  if (tenant === undefined) return origin
  const { source, clientId = '', username = '' } = origin
  return { source, clientId: localClientId(tenant, clientId), username: localName(tenant, username) }
}

export function localTopicOf(tenant: Tenant, topic: string): string {
  return tenant === undefined ? topic : (localTopic(tenant, topic) ?? '')
}

export function localMessage(tenant: Tenant, message: Publication): Publication {
  return tenant === undefined ? message : withTopic(message, localTopicOf(tenant, message.topic), true)
}

export function fullOutput(tenant: Tenant, original: Publication, output: RuleOutput): RuleOutput | Refusal {
  if (tenant === undefined) return output
  // This cluster's bridges bind loop markers to the full topic. Those of a remote bridge that logs in to the tenant stay with the local
  // one.
  const isMarked = withMarkersFor(original, original) !== original.properties
  const inTenant = (local: Publication): Publication =>
    withTopic(local, fullTopic(tenant, local.topic), isMarked)
  const message = output.message && inTenant(output.message)
  const copies = output.copies.map(inTenant)
  return [message, ...copies].some(one => isTooLong(one?.topic ?? ''))
    ? refusals.tooLongInTenant
    : { message, copies, droppedBy: output.droppedBy }
}

function withTopic(message: Publication, topic: string, renewsMarkers: boolean): Publication {
  const { payload, qos, retain, expiresAtMs, publisher, id } = message
  const properties = renewsMarkers
    ? withMarkersFor(message, { topic, properties: message.properties })
    : message.properties
  return { topic, payload, qos, retain, properties, expiresAtMs, publisher, id }
}
