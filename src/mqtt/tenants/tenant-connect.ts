import { limits } from '../../../core/limits.ts'
import { fullClientId, fullTopic, TENANT_PREFIX, tenantOfName } from '../../../core/directory/tenant-names.ts'
import { topicNameFault } from '../../../core/topic.ts'
import type { ConnectRequest } from '../connection/connect-request.ts'
import { reason } from '../reason-codes.ts'
import type { PacketFault } from '../wire/packet-types.ts'

/** Puts an authenticated client into its user's namespace. Returns the request with full names, or the reason to refuse it. */
export function enterNamespace<Request extends ConnectRequest>(
  request: Request,
  isLink: boolean,
): Request | PacketFault {
  const { connection, will } = request
  const tenant = tenantOfName(connection.username)
  if (tenant === undefined) {
    if (!request.clientId.startsWith(TENANT_PREFIX)) return request
    return { reasonCode: reason.clientIdentifierNotValid, detail: `the prefix ${TENANT_PREFIX} is reserved` }
  }
  const clientId = fullClientId(tenant, request.clientId)
  connection.tenant = tenant
  connection.clientId = clientId
  if (isLink)
    return { reasonCode: reason.notAuthorized, detail: 'the user of a tenant cannot open a cluster link' }
  if (Buffer.byteLength(clientId) > limits.clientIdBytesMax)
    return { reasonCode: reason.clientIdentifierNotValid, detail: 'client identifier is too long' }
  if (will === undefined) return { ...request, clientId }
  const topic = fullTopic(tenant, will.publication.topic)
  const fault = topicNameFault(topic, Infinity)
  if (fault !== undefined) return { reasonCode: reason.topicNameInvalid, detail: `will topic ${fault}` }
  return {
    ...request,
    clientId,
    will: { ...will, publication: { ...will.publication, topic, publisher: clientId } },
  }
}
