/** The part that bridges and links share: connecting to the remote broker, and sending batches to it. */
import { errorMessage } from '../../../core/errors.ts'
import type { Dial, RemoteDefinition } from '../../../core/ports/bridges.ts'
import type {
  ConnectorMessage,
  Destination,
  DriverContext,
  SendFailure,
  SendVerdict,
} from '../../../core/ports/connectors.ts'
import type { Publication } from '../../../core/publication.ts'
import { describeReason, reason } from '../../mqtt/reason-codes.ts'
import type { Release } from './loop-detector.ts'
import { RemoteClient, type RemoteListener, type RemoteOptions } from './remote-client.ts'
import { RemoteError } from './remote-error.ts'

/** Messages accepted for sending, as a multiple of the in-flight window, so that one is ready after each PUBACK. */
const WINDOWS_AHEAD = 4
const BATCH_MESSAGES_MAX = 128
const BATCH_BYTES_MAX = 256 * 1024

export type SessionOptions = Omit<
  RemoteOptions,
  'username' | 'password' | 'keepAliveSeconds' | 'inflightMax' | 'timeoutMs'
>

/** The fields in which a message differs on the remote broker, or why it cannot be sent. */
export type Translation = Pick<Publication, 'topic' | 'qos' | 'retain' | 'properties'> | SendFailure

interface OutboundSteps {
  /** Calls `release` now or later, in order per topic. */
  readonly admit?: (message: ConnectorMessage, release: Release) => void
  readonly translate: (message: ConnectorMessage) => Translation
  /** Receives the verdict for a retained message as soon as it is known, before later packets of the remote broker are handled. */
  readonly onRetained?: (message: ConnectorMessage, verdict: SendVerdict) => void
}

/** CONNACK codes with which a broker may refuse an unknown client id. */
const IDENTITY_REFUSALS: readonly (number | undefined)[] = [
  reason.clientIdentifierNotValid,
  reason.badUserNameOrPassword,
  reason.notAuthorized,
]

export class RemoteBroker {
  readonly #definition: RemoteDefinition
  readonly #context: DriverContext
  readonly #dial: Dial
  readonly #prefersFirstUrl: boolean
  /** Selects the URL of the next attempt, modulo the number of URLs. */
  #urlIndex: number

  /** Unless `prefersFirstUrl`, the partitions start at different URLs, and each stays with a URL until an attempt fails. */
  constructor(definition: RemoteDefinition, context: DriverContext, dial: Dial, prefersFirstUrl = false) {
    this.#definition = definition
    this.#context = context
    this.#dial = dial
    this.#prefersFirstUrl = prefersFirstUrl
    this.#urlIndex = prefersFirstUrl ? 0 : context.partition.index
  }

  /** Calls `attempt` with the URL whose turn it is. */
  async withNextUrl<T>(attempt: (url: string) => Promise<T>): Promise<T> {
    const { urls } = this.#definition
    // Advanced in advance, because the sender may time out and call again before a hanging attempt has failed.
    const index = this.#urlIndex++
    const result = await attempt(urls[index % urls.length] as string)
    this.#urlIndex = this.#prefersFirstUrl ? 0 : index
    return result
  }

  /** Connects, suffixing `clientId` for `grapevine connectors test` or a multi-partition connector. Connection errors name the URL. */
  async connect(url: string, options: SessionOptions, listener: RemoteListener): Promise<RemoteClient> {
    const { username, passwordFile, keepAlive, inflightMax, timeoutMs } = this.#definition
    const { clock, partition, isTest } = this.#context
    const password = passwordFile === undefined ? undefined : await this.#context.readSecret(passwordFile)
    const suffix = isTest ? '-test' : partition.count === 1 ? '' : `-${partition.label}`
    const clientId = options.clientId + suffix
    try {
      const stream = await this.#dial(url, this.#definition, this.#context)
      if (!isTest && !this.#context.isOwner()) {
        // The partition's new owner uses the same client id, so sending CONNECT would disconnect it.
        stream.destroy()
        throw new Error('this node may no longer own the partition')
      }
      const own = { username, password, keepAliveSeconds: keepAlive, inflightMax, timeoutMs }
      const client = new RemoteClient(stream, clock, { ...options, ...own, clientId }, listener)
      await client.connected
      return client
    } catch (error) {
      const mayBeClientId =
        error instanceof RemoteError &&
        (error.isMessageSuspect || IDENTITY_REFUSALS.includes(error.reasonCode))
      const hint =
        isTest && mayBeClientId
          ? `; the test uses the client id ${clientId}, so that it does not disconnect the running connector, and a broker that binds client ids to credentials refuses that id`
          : ''
      throw new Error(`cannot connect to ${url}: ${errorMessage(error)}${hint}`, { cause: error })
    }
  }

  destination(client: RemoteClient, { admit, translate, onRetained }: OutboundSteps): Destination {
    const send = (batch: readonly ConnectorMessage[]): Promise<SendVerdict[]> =>
      new Promise(resolve => {
        const nowMs = this.#context.clock.now()
        const verdicts = new Array<SendVerdict>(batch.length)
        let pending = batch.length
        const settle = (index: number, verdict: SendVerdict): void => {
          verdicts[index] = verdict
          if (--pending === 0) resolve(verdicts)
        }
        // Shared by the batch: a closure per message would stay allocated until its PUBACK, and slow garbage collection.
        function onResult(
          this: Publication & { readonly index: number },
          result: number | RemoteError,
          isUnacknowledged?: boolean,
        ): void {
          const verdict = isUnacknowledged === true ? 'written' : verdictOf(result)
          if (this.retain) onRetained?.(batch[this.index] as ConnectorMessage, verdict)
          settle(this.index, verdict)
        }
        const publish = (message: ConnectorMessage, index: number): void => {
          const translation = translate(message)
          if ('outcome' in translation) return settle(index, translation)
          const { topic, qos, retain, properties } = translation
          const { payload, expiresInMs } = message
          const expiresAtMs = expiresInMs === undefined ? undefined : nowMs + expiresInMs
          const outgoing = {
            topic,
            payload,
            qos,
            retain,
            properties,
            expiresAtMs,
            publisher: '',
            index,
            settle: onResult,
          }
          client.publish(outgoing)
        }
        if (admit === undefined) return batch.forEach(publish)
        batch.forEach((message, index) =>
          admit(message, verdict => {
            if (verdict === undefined) return publish(message, index)
            if (message.retain) onRetained?.(message, verdict)
            settle(index, verdict)
          }),
        )
      })
    const limits = {
      batchMessagesMax: Math.min(BATCH_MESSAGES_MAX, client.inflightMax),
      batchBytesMax: BATCH_BYTES_MAX,
      batchesMax: Infinity,
      inflightMax: client.inflightMax * WINDOWS_AHEAD,
    }
    return { limits, send, close: () => client.close() }
  }
}

function verdictOf(result: number | RemoteError): SendVerdict {
  if (typeof result !== 'number')
    return { outcome: result.isMessageSuspect ? 'suspect' : 'retry', error: result.message }
  if (result < reason.unspecifiedError) return 'accepted'
  const error = `the remote broker refused a message with ${describeReason(result)}`
  switch (result) {
    case reason.packetTooLarge:
      return { outcome: 'reject', error: 'the message exceeds the maximum packet size of the remote broker' }
    case reason.topicNameInvalid:
    case reason.payloadFormatInvalid:
      return { outcome: 'reject', error }
    case reason.quotaExceeded:
      return { outcome: 'throttled', error }
    case reason.packetIdentifierInUse:
      return { outcome: 'retry', error }
    default:
      // Not rejected outright: a misconfigured remote ACL that denies every topic must not empty the backlog.
      return { outcome: 'refused', error }
  }
}
