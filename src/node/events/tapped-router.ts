import { MeshRouter } from '../../../routing/mesh-router.ts'
import type { Acceptance } from '../../../core/ports/routing.ts'
import type { WebhookBacklogs } from '../../../core/ports/webhooks.ts'
import type { Publication } from '../../../core/publication.ts'

type Tap = (publication: Publication, acceptance: Acceptance | undefined) => void

/**
 * A `MeshRouter` that first passes each message published on this node, except `$SYS` statistics, to `tap`. A subclass, so that untapped
 * routers pay nothing.
 */
export class TappedRouter extends MeshRouter {
  readonly #tap: Tap
  readonly #webhooks: WebhookBacklogs | undefined

  constructor(
    tap: Tap,
    webhooks: WebhookBacklogs | undefined,
    ...parts: ConstructorParameters<typeof MeshRouter>
  ) {
    super(...parts)
    this.#tap = tap
    this.#webhooks = webhooks
  }

  override reachesFullBacklog(publication: Publication): boolean {
    return this.#webhooks?.refuses(publication.topic) === true || super.reachesFullBacklog(publication)
  }

  override publish(publication: Publication, acceptance: Acceptance | undefined): void {
    this.#tap(publication, acceptance)
    super.publish(publication, acceptance)
  }
}
