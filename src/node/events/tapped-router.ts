import { MeshRouter } from '../../../routing/mesh-router.ts'
import type { Acceptance } from '../../../core/ports/routing.ts'
import type { Publication } from '../../../core/publication.ts'

/**
 * A `MeshRouter` that first passes each message published on this node, except `$SYS` statistics, to `tap`. A subclass, so that untapped
 * routers pay nothing.
 */
export class TappedRouter extends MeshRouter {
  readonly #tap: (publication: Publication) => void

  constructor(tap: (publication: Publication) => void, ...parts: ConstructorParameters<typeof MeshRouter>) {
    super(...parts)
    this.#tap = tap
  }

  override publish(publication: Publication, acceptance: Acceptance | undefined): void {
    this.#tap(publication)
    super.publish(publication, acceptance)
  }
}
