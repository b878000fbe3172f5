import { GrapevineError } from '../../core/errors.ts'

/** COORDINATION_UNAVAILABLE from a store that was reached but rejected the call, e.g. because it is full or denies permission. */
export class StoreRefusal extends GrapevineError {
  /** True if the refusal lasts until an operator intervenes; see `CoordinationOutcome`. */
  readonly isStanding: boolean

  constructor(message: string, isStanding = false) {
    super('COORDINATION_UNAVAILABLE', message)
    this.isStanding = isStanding
  }
}
