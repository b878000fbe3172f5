/**
 * Enhanced authentication of one connection (MQTT 5 section 4.12): runs the method's exchanges and sends their
 * challenges in AUTH packets.
 *
 * The method decides the outcome of each step. Packet processing is paused while a step is in progress.
 */
import type {
  AuthenticationExchange,
  AuthenticationMethod,
  AuthenticationOutcome,
} from '../../../core/ports/enhanced-authentication.ts'
import { reason } from '../reason-codes.ts'
import type { SinkAction } from '../wire/packet-framer.ts'
import { encodeAuth } from '../wire/control-encoder.ts'
import type { InputControl } from './connection-roles.ts'

interface ChallengedConnection extends InputControl {
  send(bytes: Uint8Array): void
}

export interface AuthenticationEnd {
  onSuccess(username: string, data: Uint8Array | undefined, proof: unknown): void
  onFailure(reasonCode: number, detail: string): void
}

export class ClientAuthentication {
  method: AuthenticationMethod
  username: string | undefined
  readonly #connection: ChallengedConnection
  readonly #clientId: string
  #exchange: AuthenticationExchange | undefined
  #end: AuthenticationEnd | undefined

  constructor(method: AuthenticationMethod, connection: ChallengedConnection, clientId: string) {
    this.method = method
    this.#connection = connection
    this.#clientId = clientId
  }

  get isInProgress(): boolean {
    return this.#exchange !== undefined
  }

  begin(data: Uint8Array | undefined, end: AuthenticationEnd): SinkAction {
    this.#exchange = this.method.begin(this.#clientId)
    this.#end = end
    return this.step(data)
  }

  /**
   * Passes the client's next message to the method. Returns `pause` if the method completes asynchronously, or has
   * succeeded and CONNACK is still to come.
   */
  step(data: Uint8Array | undefined): SinkAction {
    let isDone = false
    let isAnswered = false
    this.#exchange?.step(data, outcome => {
      isDone = true
      if (this.#connection.state === 'closed') return
      this.#conclude(outcome)
      if (isAnswered) this.#connection.continueReading()
    })
    isAnswered = true
    if (this.#connection.state === 'closed') return 'closed'
    return isDone && (this.isInProgress || this.#connection.state === 'connected') ? 'continue' : 'pause'
  }

  #conclude(outcome: AuthenticationOutcome): void {
    if (outcome.type === 'continue') {
      this.#connection.send(encodeAuth(reason.continueAuthentication, this.method.name, outcome.data))
      return
    }
    const end = this.#end
    this.#exchange = this.#end = undefined
    if (outcome.type === 'failure') {
      end?.onFailure(outcome.reasonCode, outcome.detail)
      return
    }
    this.username = outcome.username
    end?.onSuccess(outcome.username, outcome.data, outcome.proof)
  }
}
