/** A simulated system that connectors send to. By default it stores a batch at once and acknowledges it one round trip later. */
import type { NodeId } from '../../core/ids.ts'
import type {
  ConnectorDriver,
  ConnectorMessage,
  ConnectorType,
  DriverContext,
  SendLimits,
  SendResult,
} from '../../core/ports/connectors.ts'
import type { Clock } from '../../core/ports/clock.ts'
import { unpadded } from '../clients/history.ts'

export const SINK_LIMITS = { batchMessagesMax: 8, batchBytesMax: 2 ** 20, batchesMax: 1, inflightMax: 8 }
export const PIPELINED_LIMITS = { ...SINK_LIMITS, batchMessagesMax: 1, batchesMax: Infinity, inflightMax: 16 }

export interface StoredMessage extends Omit<ConnectorMessage, 'payload'> {
  readonly payload: string
  readonly nodeId: NodeId
  readonly atMs: number
}

/** `silent` stores the batch but never responds. `lost` drops it and every later batch on the connection, without responding. */
export type DestinationResponse = SendResult | 'silent' | 'lost'

export class SimDestination implements ConnectorType {
  /** Every write, including duplicates. */
  readonly stored: StoredMessage[] = []
  /** Every attempt to connect. */
  readonly opens: { readonly nodeId: NodeId; readonly atMs: number }[] = []
  /** While true, connections are refused and batches fail. */
  isDown = false
  roundTripMs = 10
  respond: (payloads: readonly string[]) => DestinationResponse = () => 'accepted'
  readonly #clock: Pick<Clock, 'now'>
  readonly #limits: SendLimits

  constructor(clock: Pick<Clock, 'now'>, limits: SendLimits) {
    this.#clock = clock
    this.#limits = limits
  }

  createDriver(_definition: unknown, { clock, nodeId }: DriverContext): Promise<ConnectorDriver> {
    const roundTrip = (): Promise<void> => new Promise(resolve => clock.schedule(this.roundTripMs, resolve))
    const open: ConnectorDriver['open'] = async () => {
      this.opens.push({ nodeId, atMs: this.#clock.now() })
      await roundTrip()
      if (this.isDown) throw new Error('connection refused')
      let end: DestinationResponse | undefined
      const send = async (batch: readonly ConnectorMessage[]): Promise<SendResult> => {
        const messages = batch.map(message => {
          const { id, topic, qos, retain, stamp, enqueuedUs, properties, expiresInMs, publisher } = message
          return {
            id,
            topic,
            qos,
            retain,
            stamp,
            enqueuedUs,
            properties,
            expiresInMs,
            publisher,
            payload: unpadded(Buffer.from(message.payload).toString()),
            nodeId,
            atMs: this.#clock.now(),
          }
        })
        const response =
          (end ??= this.isDown ? RESET : undefined) ?? this.respond(messages.map(one => one.payload))
        const verdicts = Array.isArray(response) ? response : messages.map(() => response)
        this.stored.push(
          ...messages.filter((_, at) => verdicts[at] === 'accepted' || verdicts[at] === 'silent'),
        )
        if (response === 'lost' || isSuspect(response)) end = response
        await roundTrip()
        if (response === RESET) throw new Error(RESET.error)
        return response === 'silent' || response === 'lost' ? new Promise(() => undefined) : response
      }
      return { limits: this.#limits, send, close: () => undefined }
    }
    return Promise.resolve({ open })
  }
}

const RESET = { outcome: 'retry', error: 'connection reset' } as const

function isSuspect(response: DestinationResponse): boolean {
  return typeof response === 'object' && 'outcome' in response && response.outcome === 'suspect'
}
