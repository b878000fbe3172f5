import type { PacketFault } from './wire/packet-types.ts'
import type { EndCause } from '../../core/logging/connection-end-log.ts'

/** A subset of the MQTT 5 reason codes (section 2.4), named as in the specification. */
export const reason = {
  success: 0x00,
  grantedQoS1: 0x01,
  normalDisconnection: 0x00,
  noMatchingSubscribers: 0x10,
  noSubscriptionExisted: 0x11,
  continueAuthentication: 0x18,
  reAuthenticate: 0x19,
  unspecifiedError: 0x80,
  implementationSpecificError: 0x83,
  malformedPacket: 0x81,
  protocolError: 0x82,
  unsupportedProtocolVersion: 0x84,
  clientIdentifierNotValid: 0x85,
  badUserNameOrPassword: 0x86,
  notAuthorized: 0x87,
  serverUnavailable: 0x88,
  serverBusy: 0x89,
  banned: 0x8a,
  serverShuttingDown: 0x8b,
  badAuthenticationMethod: 0x8c,
  keepAliveTimeout: 0x8d,
  sessionTakenOver: 0x8e,
  topicFilterInvalid: 0x8f,
  topicNameInvalid: 0x90,
  packetIdentifierInUse: 0x91,
  packetIdentifierNotFound: 0x92,
  receiveMaximumExceeded: 0x93,
  topicAliasInvalid: 0x94,
  packetTooLarge: 0x95,
  quotaExceeded: 0x97,
  administrativeAction: 0x98,
  payloadFormatInvalid: 0x99,
  retainNotSupported: 0x9a,
  qosNotSupported: 0x9b,
  useAnotherServer: 0x9c,
  serverMoved: 0x9d,
  sharedSubscriptionsNotSupported: 0x9e,
  connectionRateExceeded: 0x9f,
  maximumConnectTime: 0xa0,
  wildcardSubscriptionsNotSupported: 0xa2,
} as const

/** Maps the reason code with which the broker closed a connection to the cause that is counted and logged. */
export function endCauseOf(reasonCode: number): EndCause {
  switch (reasonCode) {
    case reason.notAuthorized:
    case reason.badAuthenticationMethod:
    case reason.banned:
    case reason.administrativeAction:
      return 'not-authorized'
    case reason.packetTooLarge:
      return 'too-large'
    case reason.quotaExceeded:
      return 'quota'
    case reason.connectionRateExceeded:
      return 'connect-rate'
    case reason.serverUnavailable:
    case reason.serverBusy:
      return 'unavailable'
    case reason.serverShuttingDown:
    case reason.useAnotherServer:
    case reason.serverMoved:
      return 'leaving'
    case reason.sessionTakenOver:
      return 'taken-over'
    case reason.keepAliveTimeout:
      return 'keep-alive'
    case reason.maximumConnectTime:
      return 'expired'
    default:
      return 'bad-packet'
  }
}

/**
 * Converts an MQTT 5 reason code to an MQTT 3.1.1 CONNACK return code (section 3.2.2.3). A ban, an unacceptable will and an oversized
 * packet have no code of their own and map to "not authorized", because "server unavailable" invites a retry.
 */
export function connectReturnCode(reasonCode: number): number {
  switch (reasonCode) {
    case reason.success:
      return 0
    case reason.unsupportedProtocolVersion:
      return 1
    case reason.clientIdentifierNotValid:
      return 2
    case reason.notAuthorized:
    case reason.banned:
    case reason.topicNameInvalid:
    case reason.packetTooLarge:
    case reason.retainNotSupported:
      return 5
    default:
      return 3 // server unavailable
  }
}

export function malformed(detail: string): PacketFault {
  return { reasonCode: reason.malformedPacket, detail }
}

export function protocolError(detail: string): PacketFault {
  return { reasonCode: reason.protocolError, detail }
}

/** Returns text such as `0x87 Not authorized`. */
export function describeReason(code: number): string {
  const name = Object.entries(reason).findLast(([, value]) => value === code)?.[0] ?? ''
  const words = name.replace(/[A-Z]/g, letter => ` ${letter.toLowerCase()}`)
  const hex = code.toString(16).toUpperCase().padStart(2, '0')
  return `0x${hex} ${words.charAt(0).toUpperCase()}${words.slice(1)}`.trimEnd()
}
