import { IN_PROCESS_ID_PREFIX, isInProcessId } from '../../../core/in-process.ts'
import { limits, NEVER_EXPIRES } from '../../../core/limits.ts'
import type { Grant } from '../../../core/ports/access-policy.ts'
import type { AuthorizationAnswer } from '../../../core/ports/topic-authorizer.ts'
import type { Publication } from '../../../core/publication.ts'
import { isReservedTopic, topicNameFault } from '../../../core/topic.ts'
import { ClientAuthentication } from '../connection/client-authentication.ts'
import { AUTHORIZATION_UNAVAILABLE, ClientAuthorization } from '../connection/client-authorization.ts'
import {
  checkCredentials,
  isStillAuthenticated,
  loggableUsername,
  userFaultOf,
} from '../connection/credential-check.ts'
import { HAS_CONTROL, isRefusedText, textRefusalOf } from '../control-characters.ts'
import { delayTargetOf } from '../delayed/delayed-ingress.ts'
import { refusals, type Refusal } from '../publish-refusals.ts'
import { protocolError, reason } from '../reason-codes.ts'
import type { ConnectRequest } from '../connection/connect-request.ts'
import type { Will } from '../wills/will.ts'
import type { ConnectPacket } from '../wire/connect-decoder.ts'
import { encodeRefusal } from '../wire/control-encoder.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import type { PacketFault } from '../wire/packet-types.ts'
import type { ConnectionServices } from '../connection/connection-services.ts'
import { enterNamespace } from '../tenants/tenant-connect.ts'
import { loginOf } from '../session/stored-login.ts'
import type { Connection } from './connection.ts'

type Request = ConnectRequest & { readonly connection: Connection }

/**
 * Handles CONNECT:
 *
 * 1. Refuses unsupported requests (`connectFault`), banned clients and clients over the connection rate limit.
 * 2. Authenticates, from the packet (credential-check.ts) or by an AUTH exchange (client-authentication.ts).
 * 3. Asks the authorization service, if there is one, about the will. Publishing the will then needs no service, on any node.
 * 4. Refuses or redirects the client if the node is draining, refuses a will that cannot be published, and enforces the per-user connection
 *    limits.
 * 5. `SessionEstablisher.connect` finds or claims the session, migrating it if necessary, and sends CONNACK.
 *
 * An in-process client skips the ban check and authentication, and is exempt from `ClientLimits` and ACLs. It still counts towards
 * `connectionsMax`.
 */
export function handleConnect(
  connection: Connection,
  packet: ConnectPacket,
  isFollowedByPublish: boolean,
): SinkAction {
  connection.version = packet.version
  connection.isBridge = packet.isBridge
  connection.clientId = packet.clientId
  connection.claimedUsername = loggableUsername(packet.username)
  const { services } = connection
  if (!services.sessions.takesConnects) {
    connection.awaitWake()
    return 'retry'
  }
  // A device may publish and close without awaiting CONNACK, and a close discards a waiting CONNECT.
  const mayWait = !isFollowedByPublish && connection.stream.isInProcess !== true
  if (services.admission?.admitsConnect(connection, packet.clientId, mayWait) === false) return 'retry'
  services.stats.connectsReceived++
  const refuse = (reasonCode: number, detail: string, options: RefusalOptions = {}): SinkAction => {
    const { inLog = detail, ...properties } = options
    services.stats.connectsRefused++
    connection.refuse(encodeRefusal(packet, reasonCode, detail, properties), reasonCode, inLog, properties)
    return 'closed'
  }
  const refuseWill = ({ reasonCode, detail }: Refusal): SinkAction => refuse(reasonCode, `will: ${detail}`)
  const fault = connectFault(packet, services)
  if (fault !== undefined) return refuse(fault.reasonCode, fault.detail)
  const request = connectRequest(connection, packet)
  connection.clientId = request.clientId
  if (connection.stream.isInProcess === true) {
    if (services.sessions.drainsInProcess) return refuse(reason.serverUnavailable, 'the node is draining')
    connection.grant = { rules: 'any' }
    return connect(request)
  }
  if (isInProcessId(request.clientId))
    return refuse(reason.clientIdentifierNotValid, `the prefix ${IN_PROCESS_ID_PREFIX} is reserved`)
  // With tenants, a client id means nothing until the user is known.
  const knownId = services.access.policy.rules?.tenants === undefined ? request.clientId : undefined
  const candidate =
    knownId === undefined
      ? {
          clientId: undefined,
          username: undefined,
          claimedUsername: connection.claimedUsername,
          remote: connection.remote,
        }
      : connection
  if (services.bans?.isBanned(candidate) === true) return refuse(reason.banned, BANNED)
  const rateFault = services.connectLimits.faultOf(knownId, connection)
  if (rateFault !== undefined) return refuse(rateFault.reasonCode, rateFault.detail)
  const admit = (username: string | undefined, authenticated: Request, grant?: Grant): SinkAction => {
    connection.username = username
    connection.grant = services.access.policy.rules?.users?.mark(username, grant) ?? grant
    const hasTenants = services.access.policy.rules?.tenants !== undefined
    const admitted = hasTenants ? enterNamespace(authenticated, packet.link !== undefined) : authenticated
    if ('reasonCode' in admitted) return refuse(admitted.reasonCode, admitted.detail)
    if (services.access.policy.authorizer === undefined) return accept(admitted, hasTenants)
    connection.authorization = new ClientAuthorization(connection)
    if (admitted.will === undefined) return accept(admitted, hasTenants)
    const { topic } = admitted.will.publication
    connection.state = 'authenticating'
    void authorizeWill(connection, connection.authorization, admitted.will.publication).then(answer => {
      if (connection.isAbandoned) return
      if (typeof answer !== 'boolean')
        return void refuse(reason.serverBusy, AUTHORIZATION_UNAVAILABLE, { inLog: answer.fault })
      if (!answer) services.stats.publishesDenied++
      const checked = answer ? admitted : denyWill(admitted, topic)
      if ('reasonCode' in checked) refuseWill(checked)
      else accept(checked, hasTenants)
    })
    return 'pause'
  }
  // These checks come after every wait, because their outcome can change meanwhile.
  const accept = (admitted: Request, hasTenants: boolean): SinkAction => {
    const flapping = hasTenants ? services.connectLimits.faultOf(admitted.clientId, undefined) : undefined
    if (flapping !== undefined) return refuse(flapping.reasonCode, flapping.detail)
    if (services.bans?.isBanned(connection) === true) return refuse(reason.banned, BANNED)
    if (!isStillAuthenticated(connection))
      return refuse(reason.notAuthorized, 'the credentials changed during authentication')
    const userFault = userFaultOf(connection)
    if (userFault === 'disabled')
      return refuse(reason.notAuthorized, 'authentication failed', {
        inLog: 'the user is disabled, or its tenant or one of its roles does not exist',
      })
    if (userFault === 'client-id')
      return refuse(reason.clientIdentifierNotValid, 'the user may not use this client id')
    if (services.sessions.isDraining) {
      const { serverReference, serverMoved } = services.options
      const elsewhere = serverMoved === true ? reason.serverMoved : reason.useAnotherServer // MQTT 5 section 4.11
      return serverReference === undefined
        ? refuse(reason.serverUnavailable, 'the node is draining: connect to another node')
        : refuse(elsewhere, 'the node is draining', { serverReference })
    }
    const checked = checkWill(admitted)
    if ('reasonCode' in checked) return refuseWill(checked)
    const linkFault = packet.link === undefined ? undefined : services.links?.accept(connection, packet.link)
    if (linkFault !== undefined) return refuse(linkFault.reasonCode, linkFault.detail)
    const countFault = services.connectLimits.admit(connection, admitted.clientId)
    if (countFault !== undefined) return refuse(countFault.reasonCode, countFault.detail)
    const login = checked.will && loginOf(connection, services.access.policy)
    return connect(checked.will && login ? { ...checked, will: { ...checked.will, login } } : checked)
  }
  const certificateFault = connection.stream.certificate?.fault
  if (certificateFault !== undefined)
    return refuse(reason.notAuthorized, 'authentication failed', { inLog: certificateFault })
  const methodName = packet.authenticationMethod
  if (methodName === undefined) {
    return checkCredentials(connection, packet, request.clientId, {
      onAllowed: (username, grant) => admit(username, request, grant),
      onRefused: (code, detail, inLog) => refuse(code, detail, { inLog }),
    })
  }
  const method = services.access.policy.methods?.find(({ name }) => name === methodName)
  if (method === undefined) return refuse(reason.badAuthenticationMethod, 'unknown authentication method') // [MQTT-4.12.0-1]
  connection.state = 'authenticating'
  connection.authentication = new ClientAuthentication(method, connection, request.clientId)
  return connection.authentication.begin(packet.authenticationData, {
    onSuccess: (username, data, proof) =>
      void admit(username, { ...request, authentication: { method: methodName, data } }, { proof }),
    // [MQTT-4.12.0-4]; the client is not told why
    onFailure: (code, detail) => void refuse(code, 'authentication failed', { inLog: detail }),
  })
}

const BANNED = 'an operator has banned the client, its user or its address'

/** The cluster may have a delay connector by the time the will is due, so for `$delayed/N/TOPIC`, TOPIC must be allowed in any case. */
async function authorizeWill(
  connection: Connection,
  authorization: ClientAuthorization,
  { topic, qos, retain }: Pick<Publication, 'topic' | 'qos' | 'retain'>,
): Promise<AuthorizationAnswer> {
  const current = connection.services.ingress.targetOf(connection, topic)
  const eventual = delayTargetOf(topic) ?? current
  const answer = await authorization.ask({ action: 'publish', topic: current, qos, retain })
  if (answer !== true || eventual === current) return answer
  return await authorization.ask({ action: 'publish', topic: eventual, qos, retain })
}

/** Returns the request to go on with, or the reason to refuse it because its will cannot be published. */
function checkWill(request: Request): Request | Refusal {
  const { will, clientId, connection } = request
  if (will === undefined) return request
  const { access, ingress } = connection.services
  const { username, grant } = connection
  const rights = access.policy.rules?.rightsOf({ clientId, username }, grant?.rules)
  const refusal = ingress.validateWill({ clientId, rights }, { ...will.publication, expiresAtMs: undefined })
  if (refusal === undefined) return request
  return refusal === refusals.denied ? denyWill(request, will.publication.topic) : refusal
}

function denyWill(request: Request, topic: string): Request | Refusal {
  const { connection } = request
  const { options, refused } = connection.services
  refused.publication(connection, topic)
  return options.onDeniedWill === 'drop' ? { ...request, will: undefined } : refusals.denied
}

function connect(request: Request): SinkAction {
  const { connection } = request
  connection.services.sessions.establisher.connect(request)
  if (connection.state === 'closed') return 'closed'
  return connection.state === 'connected' ? 'continue' : 'pause'
}

interface RefusalOptions {
  readonly serverReference?: string
  /** Text to log instead of the detail sent to the client. */
  readonly inLog?: string
}

function connectFault(packet: ConnectPacket, { options }: ConnectionServices): PacketFault | undefined {
  const { version, clientId, cleanStart, will } = packet
  if (clientId === '' && version < 5 && !cleanStart) {
    return {
      reasonCode: reason.clientIdentifierNotValid,
      detail: 'no client identifier and no clean session',
    } // [MQTT-3.1.3-8] of 3.1.1
  }
  if (Buffer.byteLength(clientId) > limits.clientIdBytesMax) {
    return { reasonCode: reason.clientIdentifierNotValid, detail: 'client identifier is too long' }
  }
  if (isRefusedText(clientId, options))
    return { reasonCode: reason.clientIdentifierNotValid, detail: `client identifier ${HAS_CONTROL}` }
  if (isRefusedText(packet.username ?? '', options))
    return { reasonCode: reason.badUserNameOrPassword, detail: `user name ${HAS_CONTROL}` }
  if (packet.authenticationData !== undefined && packet.authenticationMethod === undefined) {
    return protocolError('authentication data without a method')
  }
  if (will === undefined) return undefined
  const topicFault = topicNameFault(will.topic, options.topicLevelsMax)
  if (topicFault !== undefined)
    return { reasonCode: reason.topicNameInvalid, detail: `will topic ${topicFault}` }
  const textRefusal = textRefusalOf(will, options)
  if (textRefusal !== undefined) return { ...textRefusal, detail: `will: ${textRefusal.detail}` }
  if (isReservedTopic(will.topic)) return { reasonCode: reason.notAuthorized, detail: 'will to $SYS' }
  if (will.retain && !options.retainAvailable) {
    return { reasonCode: reason.retainNotSupported, detail: 'retained messages are not available' } // [MQTT-3.2.2-13]
  }
  return undefined
}

function willOf({ will }: ConnectPacket, clientId: string, { router }: ConnectionServices): Will | undefined {
  if (will === undefined) return undefined
  const { topic, payload, qos, retain, properties, messageExpirySeconds, delaySeconds } = will
  // The id lets every node deduplicate the will, whichever node publishes it.
  const id = router.reserveId()
  const publication = { topic, payload, qos, retain, properties, publisher: clientId, id }
  return { publication, messageExpirySeconds, delaySeconds }
}

function connectRequest(connection: Connection, packet: ConnectPacket): Request {
  const { options, random } = connection.services
  const { version, cleanStart, keepAliveSeconds } = packet
  const assigned = packet.clientId === ''
  const clientId = assigned ? `auto-${Buffer.from(random.bytes(12)).toString('hex')}` : packet.clientId
  // In MQTT 3.1.1, Clean Session 0 requests a session that never expires; `expiryIntervalMax` still applies.
  const wantedExpiry = version === 5 ? packet.sessionExpirySeconds : cleanStart ? 0 : NEVER_EXPIRES
  const { keepAliveMax } = options
  const isKeepAliveOverruled =
    version === 5 && keepAliveMax > 0 && (keepAliveSeconds === 0 || keepAliveSeconds > keepAliveMax)
  return {
    connection,
    version,
    clientId,
    isClientIdAssigned: assigned,
    cleanStart,
    expiryIntervalSeconds: Math.min(wantedExpiry, options.expiryIntervalMax),
    isExpiryOverruled: version === 5 && wantedExpiry > options.expiryIntervalMax,
    keepAliveSeconds: isKeepAliveOverruled ? keepAliveMax : keepAliveSeconds,
    isKeepAliveOverruled,
    receiveMaximum: packet.receiveMaximum,
    packetBytesMax: packet.packetBytesMax,
    topicAliasMax: packet.topicAliasMax,
    wantsResponseInformation: packet.wantsResponseInformation,
    will: willOf(packet, clientId, connection.services),
    authentication: undefined,
  }
}
