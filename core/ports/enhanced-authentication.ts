/**
 * Extension point for enhanced authentication (MQTT 5 section 4.12): the broker relays a challenge-response exchange and the method
 * evaluates it.
 *
 * The broker selects the method by the Authentication Method property, starts one exchange per CONNECT or re-authentication, passes it the
 * client's Authentication Data and acts on the outcome. The broker also times out clients that stall before CONNACK, and allows
 * re-authentication only with the same method [MQTT-4.12.1-1] and as the same user. A method never sees packets or sockets.
 */
import type { ClientId } from '../ids.ts'

/**
 * Revalidates connected clients after a reload. `Grant.proof` records what authenticated the client, such as a password
 * hash, and `isProofValid` returns whether that is still valid. Clients without a proof are not revalidated this way.
 */
export interface ProofValidator {
  isProofValid?(username: string, proof: unknown): boolean
}

export interface AuthenticationMethod extends ProofValidator {
  /** The Authentication Method that clients send, compared by code point. Unique among a node's methods. */
  readonly name: string
  /** Starts a single-use exchange. Must be cheap: unauthenticated clients trigger it. The id may be broker-assigned. */
  begin(clientId: ClientId): AuthenticationExchange
}

export interface AuthenticationExchange {
  /**
   * Processes the client's Authentication Data: from CONNECT or AUTH `0x19 Re-authenticate` in the first step, from
   * AUTH `0x18 Continue authentication` in later steps. `data` is untrusted, at most 65,535 bytes, valid only during the call,
   * and undefined if the packet had none.
   *
   * `done` is called exactly once, synchronously or later; until then the broker processes no further packets
   * from the client. A step never throws: any input produces an outcome. After a success or failure, every
   * further step fails. An exchange must take a bounded number of steps.
   *
   * The broker may abandon an exchange at any time without notice, and ignores a late `done`. An exchange that waits
   * must therefore apply its own timeout and free its own resources.
   */
  step(data: Uint8Array | undefined, done: (outcome: AuthenticationOutcome) => void): void
}

/**
 * `data` is sent to the client as Authentication Data. It is at most 65,535 bytes and must not be modified afterwards.
 * If it is undefined, the property is omitted.
 */
export type AuthenticationOutcome =
  /** Sends AUTH `0x18 Continue authentication`; the client must respond. */
  | { readonly type: 'continue'; readonly data: Uint8Array | undefined }
  /** Authenticates the client as `username`. Unless another check refuses it, it gets CONNACK 0x00, or AUTH 0x00 on re-authentication. */
  | {
      readonly type: 'success'
      readonly username: string
      readonly data: Uint8Array | undefined
      /** Records what authenticated the client, so that a reload can revalidate it; see `ProofValidator`. */
      readonly proof?: unknown
    }
  /** Sends CONNACK, or DISCONNECT on re-authentication, and closes the connection. */
  | {
      readonly type: 'failure'
      readonly reasonCode: AuthenticationFailureCode
      /** For operators only; may contain information that must not reach the client. */
      readonly detail: string
    }

/** Unspecified error, Implementation specific error, Not authorized, Server busy: valid in CONNACK and DISCONNECT. */
export type AuthenticationFailureCode = 0x80 | 0x83 | 0x87 | 0x89
