/**
 * Moves batches of webhook events between members, as member requests (src/mesh/WIRE.md).
 *
 * A request is `REQUEST_BYTE`, the webhook's name (length (1), ASCII), and a list of events (stored-events.ts). An empty list only asks for
 * the response, which is one byte: the index of an `Offer`. Unless that is `none`, the member has committed the events.
 */
import type { NodeId } from '../../core/ids.ts'
import { splitRequests, type MemberRequests } from '../../core/ports/member-requests.ts'
import { decodeEvents, encodeEvents, type Batch } from './stored-events.ts'

/** What a member can do for a webhook's events. It can only store them if it does not have the webhook. */
export type Offer = (typeof OFFERS)[number]

const OFFERS = ['none', 'store', 'deliver'] as const
const REQUEST_BYTE = 1
const NO_EVENTS: Batch = { id: '', events: [] }

export class BacklogTransfer {
  /** Carries all other requests between members. */
  readonly otherRequests: MemberRequests
  readonly #requests: MemberRequests

  constructor(requests: MemberRequests, take: (webhook: string, batch: Batch) => Promise<Offer>) {
    this.#requests = requests
    this.otherRequests = splitRequests(requests, REQUEST_BYTE, async request =>
      Uint8Array.of(OFFERS.indexOf(await take(...decodeRequest(request)))),
    )
  }

  /** Returns a member that can deliver the webhook's events, or else, with `mayOnlyStore`, one that can store them. */
  async findTaker(
    webhook: string,
    peers: readonly NodeId[],
    mayOnlyStore: boolean,
  ): Promise<NodeId | undefined> {
    const offers = await Promise.all(peers.map(peer => this.#ask(peer, webhook, NO_EVENTS)))
    return peers[offers.indexOf('deliver')] ?? (mayOnlyStore ? peers[offers.indexOf('store')] : undefined)
  }

  /**
   * Resolves with true once the member has committed the batch. After false it may still have it, so that the receiver gets its id twice.
   */
  async give(taker: NodeId, webhook: string, batch: Batch): Promise<boolean> {
    return (await this.#ask(taker, webhook, batch)) !== 'none'
  }

  #ask(peer: NodeId, webhook: string, batch: Batch): Promise<Offer> {
    const head = Uint8Array.of(REQUEST_BYTE, webhook.length)
    return this.#requests.ask(peer, Buffer.concat([head, Buffer.from(webhook), encodeEvents(batch)])).then(
      ([index = 0]) => OFFERS[index] ?? 'none',
      () => 'none',
    )
  }
}

function decodeRequest(request: Uint8Array): [webhook: string, batch: Batch] {
  const nameEnd = 2 + (request[1] ?? 0)
  return [Buffer.from(request.subarray(2, nameEnd)).toString(), decodeEvents(request.subarray(nameEnd))]
}
