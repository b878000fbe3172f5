/** The roles of a `ClientConnection`, which documents their members. Components that it contains name only the roles that they use. */
import type { EndCause } from '../../../core/logging/connection-end-log.ts'
import type { ClientId } from '../../../core/ids.ts'
import type { Grant } from '../../../core/ports/access-policy.ts'
import type { ByteStream } from '../../../core/ports/byte-stream.ts'
import type { SendingTerms } from './publish-sender.ts'
import type { PacketFault, ProtocolVersion } from '../wire/packet-types.ts'

export type ConnectionState = 'new' | 'authenticating' | 'claiming' | 'connected' | 'closed'

/** The values negotiated in CONNECT and CONNACK. */
export interface ConnectionTerms extends SendingTerms {
  /** 1.5 × the effective keep-alive; 0 disables the timeout. */
  readonly silenceMaxMs: number
}

/** Qualifies the reason code with which the broker ends a connection; see `closesSilently`. */
export interface ClosingCause {
  /** True if the cause is a temporary condition of the cluster, although the reason code has other uses too. */
  readonly isTemporary?: boolean
  readonly serverReference?: string | undefined
}

export interface DisconnectOptions extends ClosingCause {
  readonly withWill?: boolean
  /** Logged instead of `detail`; may contain information that the client must not see. */
  readonly inLog?: string
}

export interface ClientIdentity {
  readonly stream: ByteStream
  readonly listener: string | undefined
  readonly remote: string
  version: ProtocolVersion
  clientId: ClientId | undefined
  claimedUsername: string | undefined
  username: string | undefined
  tenant: string | undefined
  grant: Grant | undefined
}

/** Pauses and resumes the processing of the client's packets. */
export interface InputControl {
  state: ConnectionState
  readonly mayAcknowledge: boolean
  readonly unacknowledgedCount: number
  continueReading(): void
}

export interface Responder {
  version: ProtocolVersion
  send(bytes: Uint8Array): void
  oversizeFault(byteCount: number): PacketFault | undefined
}

export interface Closable {
  fail(fault: PacketFault): void
  disconnect(reasonCode: number, detail: string, options?: DisconnectOptions): void
  leave(withWill: boolean): void
  refuse(connack: Uint8Array | undefined, reasonCode: number, detail: string, cause?: ClosingCause): void
  abort(cause: EndCause, detail: string): void
}
