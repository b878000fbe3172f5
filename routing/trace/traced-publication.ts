import type { NodeId } from '../../core/ids.ts'
import type { Acceptance, HoldFilters, SharedTarget } from '../../core/ports/routing.ts'
import type { Publication } from '../../core/publication.ts'
import { encodePublish } from '../wire/forward-codec.ts'
import type { OpenSpan } from './open-span.ts'
import { cut } from './span-attributes.ts'
import type { TraceSelection } from './trace-selection.ts'

/** The frame and acceptance to use for forwarding a traced publication; both are tied to the forward's span. */
export interface TracedForward {
  readonly frame: Uint8Array
  readonly acceptance: Acceptance | undefined
  /** Ends the span at QoS 0, where no ACCEPT follows. */
  done(isSent: boolean): void
}

type NewForward = (nodeId: NodeId, target: SharedTarget | undefined) => OpenSpan

/** A traced publication on one node: its ingress node, or a node that it was forwarded to. */
export class TracedPublication {
  readonly publication: Publication
  readonly span: OpenSpan
  /** The traces that have taken the publication. */
  readonly selections: readonly TraceSelection[]
  readonly #newForward: NewForward

  constructor(
    publication: Publication,
    span: OpenSpan,
    selections: readonly TraceSelection[],
    newForward: NewForward,
  ) {
    this.publication = publication
    this.span = span
    this.selections = selections
    this.#newForward = newForward
  }

  /** Records the choice of a shared subscription's member. */
  matchedMember(clientId: string, { group, filter }: SharedTarget): void {
    this.span.event('matched', { clients: 1, names: cut(clientId), group: cut(group), filter: cut(filter) })
  }

  /** Starts the span of a forward to a node. The frame is encoded per node, because it carries that span's id. */
  forward(
    nodeId: NodeId,
    publication: Publication,
    target: SharedTarget | undefined,
    acceptance: Acceptance | undefined,
  ): TracedForward {
    const span = this.#newForward(nodeId, target)
    return {
      frame: encodePublish(publication, target, span.context),
      acceptance: publication.qos === 0 ? undefined : new TracedAcceptance(acceptance, span),
      done: isSent => {
        span.event(isSent ? 'sent' : 'dropped')
        span.end()
      },
    }
  }
}

/** Wraps an `Acceptance` and records a span event when the forward is settled, stored or undelivered, or the peer sends HOLD for it. */
export class TracedAcceptance implements Acceptance {
  readonly #acceptance: Acceptance | undefined
  readonly #span: OpenSpan

  constructor(acceptance: Acceptance | undefined, span: OpenSpan) {
    this.#acceptance = acceptance
    this.#span = span
  }

  get sendAfter(): number {
    return this.#acceptance?.sendAfter ?? 0
  }

  set sendAfter(sequence: number) {
    if (this.#acceptance !== undefined) this.#acceptance.sendAfter = sequence
  }

  get refuse(): Acceptance['refuse'] {
    return this.#acceptance?.refuse
  }

  expect(): void {
    this.#acceptance?.expect()
  }

  /** Ends the span before a redispatch, whose calls to `settle` and `requireCommitted` say nothing about this forward. */
  undelivered(wasRefused: boolean): void {
    this.#span.event(wasRefused ? 'refused' : 'withdrawn')
    this.#span.end()
  }

  settle(): void {
    this.#span.event('accepted')
    this.#span.end()
    this.#acceptance?.settle()
  }

  requireCommitted(storeSequence: number): void {
    this.#span.event('stored') // in the outbox, so the publisher no longer waits for the peer
    this.#span.end()
    this.#acceptance?.requireCommitted(storeSequence)
  }

  onFull(): void {
    this.#acceptance?.onFull?.()
  }

  hold(filters: HoldFilters): void {
    this.#span.event('held') // a slow subscriber is pausing the publisher
    this.#acceptance?.hold?.(filters)
  }

  releaseHold(filters: HoldFilters): void {
    this.#acceptance?.releaseHold?.(filters)
  }
}
