/**
 * Computes a publication's ticket: the number that selects its node and member in a shared subscription.
 *
 * Invariant: with the `sticky` and `hash-topic` strategies, every node computes the same ticket, so nodes that see the same
 * available members make the same choice.
 */
import type { NodeId } from '../../core/ids.ts'
import { hashText } from '../../core/interest-hash.ts'
import type { Random } from '../../core/ports/random.ts'
import type { Publication } from '../../core/publication.ts'
import { keyInPublisher } from '../../core/shared-members.ts'

export type SharedStrategy = 'round-robin' | 'random' | 'local-first' | 'sticky' | 'hash-topic'

export class SharedTickets {
  readonly strategy: SharedStrategy
  /** True for `sticky` and `hash-topic`, under which a ticket stands for a key that should stay with one member. */
  readonly isKeyed: boolean
  readonly #random: Random

  constructor(strategy: SharedStrategy, random: Random) {
    this.strategy = strategy
    this.isKeyed = strategy === 'sticky' || strategy === 'hash-topic'
    this.#random = random
  }

  /** Returns the number in [0, 2^32) that selects the publication's group member, or undefined for `round-robin` and `local-first`. */
  draw(publication: Publication): number | undefined {
    return this.strategy === 'random' ? this.#random.uint32() : this.predict(publication)
  }

  /** Like `draw`, but also returns undefined for the `random` strategy. */
  predict({ topic, publisher, publisherKey }: Publication): number | undefined {
    if (this.strategy === 'sticky') return publisherKey ?? keyOfPublisher(publisher)
    return this.strategy === 'hash-topic' ? hashText(topic) : undefined
  }

  /** For `sticky`, attaches the hash of the client id, because the receiving node is not always sent the id itself. */
  prepare(publication: { readonly publisher: string; publisherKey?: number | undefined }): void {
    if (this.strategy === 'sticky') publication.publisherKey ??= keyOfPublisher(publication.publisher)
  }
}

/** Chooses a node for a key whose own node cannot take it. Removing a candidate moves only that candidate's keys (rendezvous hashing). */
export function fallbackNode(ticket: number, candidates: readonly NodeId[]): NodeId | undefined {
  const scores = candidates.map(nodeId => hashText(nodeId, ticket))
  return candidates[scores.indexOf(Math.max(...scores))]
}

function keyOfPublisher(publisher: string): number {
  return keyInPublisher(publisher) ?? hashText(publisher)
}
