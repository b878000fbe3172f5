import type { Publication } from '../../../core/publication.ts'
import { localTopic } from '../../../core/directory/tenant-names.ts'
import { PublishSender } from '../connection/publish-sender.ts'
import type { QueuedMessage } from '../session/delivery-queue.ts'
import type { IdentifiedCopy, Qos0Outcome } from '../session/session-client.ts'
import { withTopic } from '../delayed/delayed-ingress.ts'

/** Sends messages under the tenant's local topics. It never sends one from outside the tenant, whatever the session holds. */
export class TenantSender extends PublishSender {
  readonly #tenant: string

  constructor(tenant: string, ...rest: ConstructorParameters<typeof PublishSender>) {
    super(...rest)
    this.#tenant = tenant
  }

  override sendUnacknowledged(
    publication: Publication,
    retain: boolean,
    options: IdentifiedCopy,
  ): Qos0Outcome {
    const local = this.#localize(publication)
    return local === undefined ? 'denied' : super.sendUnacknowledged(local, retain, options)
  }

  override sendAcknowledged(message: QueuedMessage, publication: Publication): boolean {
    const local = this.#localize(publication)
    return local !== undefined && super.sendAcknowledged(message, local)
  }

  #localize(publication: Publication): Publication | undefined {
    const topic = localTopic(this.#tenant, publication.topic)
    return topic === undefined ? undefined : withTopic(publication, topic)
  }
}
