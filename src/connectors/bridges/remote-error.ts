import { describeReason, reason } from '../../mqtt/reason-codes.ts'

/** Reason codes with which a broker may disconnect because of one PUBLISH. */
const MESSAGE_FAULTS: readonly number[] = [
  reason.unspecifiedError,
  reason.malformedPacket,
  reason.protocolError,
  reason.implementationSpecificError,
  reason.notAuthorized,
  reason.topicNameInvalid,
  reason.packetTooLarge,
  reason.payloadFormatInvalid,
  reason.retainNotSupported,
]

/** The return codes 1 to 5 of an MQTT 3.1.1 CONNACK, as MQTT 5 reason codes. */
const RETURN_CODES: readonly number[] = [
  reason.unsupportedProtocolVersion,
  reason.clientIdentifierNotValid,
  reason.serverUnavailable,
  reason.badUserNameOrPassword,
  reason.notAuthorized,
]

/** Why a connection to another broker ended or was refused. The error text is written for the operator. */
export class RemoteError extends Error {
  /** True if a message in flight may be the cause. */
  readonly isMessageSuspect: boolean
  /** The code of the refusing CONNACK or of the DISCONNECT, as an MQTT 5 reason code; undefined for other errors. */
  readonly reasonCode: number | undefined

  constructor(message: string, isMessageSuspect = false, reasonCode?: number) {
    super(message)
    this.isMessageSuspect = isMessageSuspect
    this.reasonCode = reasonCode
  }

  /** Sets `isMessageSuspect`, because an MQTT 3.1.1 broker can refuse a message only by closing the connection. */
  static closed(socketError: string | undefined): RemoteError {
    return new RemoteError(`the remote broker closed the connection${suffix(socketError)}`, true)
  }

  static disconnected(code: number, detail: string | undefined): RemoteError {
    const message = `the remote broker disconnected with ${describeReason(code)}${suffix(detail)}`
    return new RemoteError(message, MESSAGE_FAULTS.includes(code), code)
  }

  static refused(connackCode: number, detail: string | undefined): RemoteError {
    const code = RETURN_CODES[connackCode - 1] ?? connackCode
    const message = `the remote broker refused the connection with ${describeReason(code)}${suffix(detail)}`
    return new RemoteError(message, false, code)
  }
}

function suffix(detail: string | undefined): string {
  return detail ? ` (${detail})` : ''
}
