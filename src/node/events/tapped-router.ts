import { MeshRouter } from '../../../routing/mesh-router.ts'
import type { Acceptance } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'

/** Passes every message accepted from a publisher to a callback. As a subclass, it costs nothing when unused. */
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
