import type { ClientId } from '../../../core/ids.ts'
import type { ClaimRefusal, ConnectAttempt } from '../../../core/ports/session-ownership.ts'
import type { AuthorizationAnswer, TopicRequest } from '../../../core/ports/topic-authorizer.ts'
import { localClientId } from '../../../core/directory/tenant-names.ts'
import type { MqttOptions } from '../mqtt-options.ts'
import { reason } from '../reason-codes.ts'
import type { Will } from '../wills/will.ts'
import { encodeConnack, encodeRefusal, encodeWithin } from '../wire/control-encoder.ts'
import type { ProtocolVersion } from '../wire/packet-types.ts'
import { LINK_PROPERTY } from '../wire/properties.ts'
import type {
  ClientIdentity,
  Closable,
  ConnectionState,
  ConnectionTerms,
  Responder,
} from './connection-roles.ts'
import type { RetainedDelivery } from '../retained/retained-delivery.ts'
import type { Subscriber } from '../subscribing/grant-subscription.ts'
import type { Session } from '../session/session.ts'

export interface ClaimingConnection extends ClientIdentity, Responder, Closable, ConnectAttempt {
  state: ConnectionState
  readonly link: { readonly greeting: string; readonly packetBytesMax: number } | undefined
  readonly isBridge: boolean
  /** True if the unprocessed input includes a PUBLISH. */
  readonly hasBufferedPublish: boolean
  readonly services: Subscriber['services']
  readonly authorization: { recheck(request: TopicRequest): Promise<AuthorizationAnswer> } | undefined
  retainedDelivery(session: Session): RetainedDelivery
  established(session: Session, terms: ConnectionTerms): void
}

/** A valid CONNECT that is waiting for its session. */
export interface ConnectRequest {
  readonly connection: ClaimingConnection
  readonly version: ProtocolVersion
  readonly clientId: ClientId
  readonly isClientIdAssigned: boolean
  readonly cleanStart: boolean
  readonly expiryIntervalSeconds: number
  readonly isExpiryOverruled: boolean
  readonly keepAliveSeconds: number
  readonly isKeepAliveOverruled: boolean
  readonly receiveMaximum: number | undefined
  readonly packetBytesMax: number
  readonly topicAliasMax: number
  readonly wantsResponseInformation: boolean
  readonly will: Will | undefined
  /** The CONNACK properties of a successful enhanced authentication. */
  readonly authentication: { readonly method: string; readonly data: Uint8Array | undefined } | undefined
}

/** The latest CONNECT for each client id whose session is being claimed. Undefined if no CONNECT is waiting for the claim. */
export type ConnectClaims = Map<ClientId, ConnectRequest | undefined>

/** Encodes successful CONNACKs and caches the variants that most clients receive. */
export class ConnackEncoder {
  readonly #options: MqttOptions
  readonly #ordinary = new Map<number, Uint8Array>()

  constructor(options: MqttOptions) {
    this.#options = options
  }

  /** Returns the encoded CONNACK. The bytes may be shared and must not be modified. */
  of(request: ConnectRequest, sessionPresent: boolean): Uint8Array {
    if (!isOrdinary(request)) return encodeAcceptance(request, this.#options, sessionPresent)
    const kind = sessionPresent ? request.version : -request.version
    let connack = this.#ordinary.get(kind)
    if (connack === undefined) {
      connack = encodeAcceptance(request, this.#options, sessionPresent)
      this.#ordinary.set(kind, connack)
    }
    return connack
  }
}

/** Upper bound in bytes on the size of a cached CONNACK. */
const ORDINARY_BYTES = 64

/** True if the CONNACK contains nothing specific to this client. */
function isOrdinary(request: ConnectRequest): boolean {
  if (request.version < 5) return true
  const isOverruled = request.isKeepAliveOverruled || request.isExpiryOverruled
  const hasExtraProperties = request.wantsResponseInformation || request.authentication !== undefined
  if (request.packetBytesMax < ORDINARY_BYTES || request.connection.link !== undefined) return false
  return !isOverruled && !hasExtraProperties && !request.isClientIdAssigned
}

function encodeAcceptance(
  request: ConnectRequest,
  options: MqttOptions,
  sessionPresent: boolean,
): Uint8Array {
  const { connection, version, authentication, packetBytesMax } = request
  const clientId = localClientId(connection.tenant ?? '', request.clientId) ?? request.clientId
  const aliases = options.topicAliasMax > 0 ? { topicAliasMaximum: options.topicAliasMax } : {}
  const offers =
    request.wantsResponseInformation && options.responseTopicPrefix !== ''
      ? { ...aliases, responseInformation: `${options.responseTopicPrefix}${clientId}/` }
      : aliases
  const terms = {
    ...(options.retainAvailable ? {} : { retainAvailable: false }),
    ...(options.wildcardAvailable ? {} : { wildcardSubscriptionAvailable: false }),
    ...(options.sharedAvailable ? {} : { sharedSubscriptionAvailable: false }),
    ...(authentication === undefined ? {} : { authenticationMethod: authentication.method }),
    ...(authentication?.data === undefined ? {} : { authenticationData: Buffer.from(authentication.data) }),
    ...(connection.link && { userProperties: { [LINK_PROPERTY]: connection.link.greeting } }),
    receiveMaximum: options.receiveMax,
    maximumPacketSize: connection.link?.packetBytesMax ?? options.packetBytesMax,
    ...(request.isClientIdAssigned ? { assignedClientIdentifier: clientId } : {}),
    ...(request.isKeepAliveOverruled ? { serverKeepAlive: request.keepAliveSeconds } : {}),
    ...(request.isExpiryOverruled ? { sessionExpiryInterval: request.expiryIntervalSeconds } : {}),
  }
  // `terms` are mandatory. `offers` are omitted if the CONNACK would exceed the client's maximum packet size.
  return encodeWithin(packetBytesMax, [offers, aliases, {}], offered =>
    encodeConnack(version, reason.success, sessionPresent, { ...offered, ...terms }),
  )
}

/** `full` means that this node lacks the disk or memory for a new session. */
type ConnectRefusal = ClaimRefusal | 'full' | 'tenant-full'

const EXPLANATIONS: Readonly<Record<ConnectRefusal, string>> = {
  suspended: 'the node is suspended',
  unavailable: 'the coordination store is not responding or was just replaced',
  'owner-unreachable': 'the node that has the session cannot be reached',
  'owner-lost': 'the node that owns the session is down; waiting for it to return',
  contended: 'other connections are competing for the session',
  quota: 'the cluster is not accepting new persistent sessions',
  bound: 'the client id belongs to the session of another user; an operator can release it',
  'tenant-full': 'the tenant has reached its session quota (sessionsMax)',
  full: 'this node lacks the disk space or memory for new sessions',
}

export function refuseConnect(request: ConnectRequest, refusal: ConnectRefusal): void {
  const isQuota = refusal === 'quota' || refusal === 'full' || refusal === 'tenant-full'
  const retryCode = isQuota ? reason.quotaExceeded : reason.serverUnavailable
  const code = refusal === 'bound' ? reason.clientIdentifierNotValid : retryCode
  const detail = EXPLANATIONS[refusal]
  const isTemporary = refusal !== 'bound' && refusal !== 'tenant-full'
  request.connection.services.stats.connectsRefused++
  request.connection.refuse(encodeRefusal(request, code, detail), code, detail, { isTemporary })
}
