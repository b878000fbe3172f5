/** Lets a member without a complete index, such as a reader or a promoted replica, ask another one for a topic's retained message. */
import type { NodeId } from '../../../core/ids.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { wholeOf, withoutPayload } from '../../../core/retained/retained-entry.ts'
import { decodeEntries, encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import { detached } from './entry-payloads.ts'
import type { FrameOf, SharingContext } from './sharing-context.ts'

/** Marks a READ or FOUND frame as part of a query, which needs no state at the source. */
export const QUERY_CURSOR = 0
const TIMEOUT_MS = 1000

export class TopicQueries {
  readonly #context: SharingContext
  readonly #pending = new Map<number, (entry: RetainedEntry | undefined) => void>()
  /** Members that have let a query time out, and have not responded since. */
  readonly #unresponsive = new Set<NodeId>()
  #lastRequest = 0

  constructor(context: SharingContext) {
    this.#context = context
  }

  /** Resolves to undefined if the topic has no entry, or if no member responds in time. */
  ask(topic: string, peers: readonly Member[]): Promise<RetainedEntry | undefined> {
    const link = this.#sourceAmong(peers)
    if (link === undefined) return Promise.resolve(undefined)
    const request = ++this.#lastRequest
    return new Promise(resolve => {
      const settle = (entry: RetainedEntry | undefined): void => {
        timer.cancel()
        this.#pending.delete(request)
        resolve(entry)
      }
      const timer = this.#context.clock.schedule(TIMEOUT_MS, () => {
        this.#unresponsive.add(link.nodeId)
        settle(undefined)
      })
      this.#pending.set(request, settle)
      link.send({ type: 'read', cursor: QUERY_CURSOR, request, isUnconfirmed: false, filter: topic })
    })
  }

  /** Returns false if the frame is invalid. */
  handle(link: RetainedLink, frame: FrameOf<'read' | 'found'>): boolean {
    const { replica, timeline } = this.#context
    const { request } = frame
    if (frame.type === 'read') {
      const entry = replica.entryOf(frame.filter)
      const entries =
        entry === undefined
          ? []
          : [encodeEntry(this.#context, { ...(wholeOf(entry) ?? withoutPayload(entry)), stamp: entry.stamp })]
      link.send({ type: 'found', cursor: QUERY_CURSOR, request, isLast: true, entries })
      return true
    }
    const entries = decodeEntries(frame.entries, timeline.now())
    this.#unresponsive.delete(link.nodeId)
    this.#pending.get(request)?.(entries?.map(detached)[0])
    return entries !== undefined
  }

  #sourceAmong(peers: readonly Member[]): RetainedLink | undefined {
    const { transport, links } = this.#context
    const sources = peers.filter(
      ({ nodeId, standIn, retainedRole }) =>
        (standIn ?? retainedRole) === undefined && transport.capabilities.supports(nodeId, 'topicQueries'),
    )
    const source =
      sources.find(({ nodeId, state }) => state !== 'joining' && !this.#unresponsive.has(nodeId)) ??
      sources[0]
    return source && links.get(source.nodeId)
  }
}
