/** The interface through which connections, handlers and sessions use durable queues. `ClientQueues` implements it. */
import type { ClientId, FencingToken } from '../../core/ids.ts'
import type { Publication } from '../../core/publication.ts'
import type { MqttServices } from './mqtt-services.ts'
import { Session } from './session/session.ts'
import type { RequestedSubscription, SubscribePacket } from './wire/control-decoder.ts'
import type { QueueTopics } from './publish-ingress.ts'

export interface RefusedPublisher {
  readonly tenant: string | undefined
  readonly clientId: ClientId | undefined
  readonly username: string | undefined
}

export interface QueuePort extends QueueTopics {
  /** Stores an MQTT 3 message that has failed at every attempt as a dead letter. Resolves to false if that is not possible now. */
  storeRefused(publisher: RefusedPublisher, message: Publication, error: string): Promise<boolean>
  /** Called when another node owns the session. Returns true for a partition that must be kept until its messages have been moved. */
  disown(clientId: ClientId): boolean
  /** True while a partition is kept after `disown`. Claiming its name would replace it. */
  isDisowned(clientId: ClientId): boolean
  /** Creates a `QueueSession` if the id names a queue partition. Returns undefined for an ordinary client id. */
  createSession(
    clientId: ClientId,
    token: FencingToken,
    isClaimed: boolean,
    services: MqttServices,
  ): Session | undefined
  /** Returns the subscriptions in their stored form, with the requested group or offset appended to queue filters. */
  storedForm(packet: SubscribePacket): readonly RequestedSubscription[]
  /** Returns the SUBACK reason code for refusing a `$queue/…` or `$stream/…` subscription, or undefined to grant it. */
  refusalOf(session: Session, version: number, requested: RequestedSubscription): number | undefined
  /** Removes the queue subscription to `filter`, whatever `storedForm` appended, unless it is stored as `kept`. True if one was removed. */
  unsubscribe(session: Session, filter: string, kept?: string): boolean
  /** Delays the session's new consumers until the returned function is called, after SUBACK. */
  holdConsumers(session: Session): () => void
  subscriptionsChanged(clientId: ClientId): void
}

export function makeSession(
  clientId: ClientId,
  token: FencingToken,
  isClaimed: boolean,
  services: MqttServices & { readonly queues?: QueuePort | undefined },
): Session {
  return (
    services.queues?.createSession(clientId, token, isClaimed, services) ??
    new Session(clientId, token, isClaimed, services)
  )
}
