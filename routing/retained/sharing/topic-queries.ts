/** Lets a member without a complete index, such as a reader or a promoted replica, ask another one for a few retained messages. */
import type { NodeId } from '../../../core/ids.ts'
import type { Member } from '../../../core/ports/membership.ts'
import type { RetainedEntry } from '../../../core/ports/retained.ts'
import { wholeOf, withoutPayload } from '../../../core/retained/retained-entry.ts'
import { hasWildcard } from '../../../core/topic.ts'
import { decodeEntries, encodeEntry } from '../entry-frames.ts'
import type { RetainedLink } from '../retained-links.ts'
import { detached } from './entry-payloads.ts'
import type { FrameOf, SharingContext } from './sharing-context.ts'

/** Marks a READ or FOUND frame as part of a query, which needs no state at the source. */
export const QUERY_CURSOR = 0
const TIMEOUT_MS = 1000
/** Bounds the work for a wildcard filter, which is meant to match about one topic per member. */
const STEPS_MAX = 10_000

export class TopicQueries {
  readonly #context: SharingContext
  readonly #pending = new Map<number, (entries: readonly RetainedEntry[]) => void>()
  /** Members that have let a query time out, and have not responded since. */
  readonly #unresponsive = new Set<NodeId>()
  #lastRequest = 0

  constructor(context: SharingContext) {
    this.#context = context
  }

  /** Resolves to a topic's entry, or to the messages that match a wildcard filter; to none if no member responds in time. */
  ask(filter: string, peers: readonly Member[]): Promise<readonly RetainedEntry[]> {
    const link = this.#sourceAmong(peers)
    if (link === undefined) return Promise.resolve([])
    const request = ++this.#lastRequest
    return new Promise(resolve => {
      const settle = (entries: readonly RetainedEntry[]): void => {
        timer.cancel()
        this.#pending.delete(request)
        resolve(entries)
      }
      const timer = this.#context.clock.schedule(TIMEOUT_MS, () => {
        this.#unresponsive.add(link.nodeId)
        settle([])
      })
      this.#pending.set(request, settle)
      link.send({ type: 'read', cursor: QUERY_CURSOR, request, isUnconfirmed: false, filter })
    })
  }

  /** Returns false if the frame is invalid. */
  handle(link: RetainedLink, frame: FrameOf<'read' | 'found'>): boolean {
    const { timeline } = this.#context
    const { request } = frame
    if (frame.type === 'read') {
      const entries = this.#find(frame.filter).map(entry => encodeEntry(this.#context, entry))
      link.send({ type: 'found', cursor: QUERY_CURSOR, request, isLast: true, entries })
      return true
    }
    const entries = decodeEntries(frame.entries, timeline.now())
    this.#unresponsive.delete(link.nodeId)
    this.#pending.get(request)?.(entries?.map(detached) ?? [])
    return entries !== undefined
  }

  #find(filter: string): RetainedEntry[] {
    const { replica } = this.#context
    if (!hasWildcard(filter)) {
      const entry = replica.entryOf(filter)
      return entry === undefined ? [] : [{ ...(wholeOf(entry) ?? withoutPayload(entry)), stamp: entry.stamp }]
    }
    const found: RetainedEntry[] = []
    const cursor = replica.cursor(filter)
    for (let steps = 0; steps < STEPS_MAX && !cursor.isDone; steps++) {
      const message = cursor.next()
      if (message?.stamp !== undefined) found.push(withoutPayload(message as RetainedEntry))
    }
    cursor.close()
    return found
  }

  #sourceAmong(peers: readonly Member[]): RetainedLink | undefined {
    const { transport, links } = this.#context
    const sources = peers.filter(
      ({ nodeId, promotedReplica, retainedRole }) =>
        (promotedReplica ?? retainedRole) === undefined && transport.isUp(nodeId),
    )
    for (const nodeId of this.#unresponsive)
      if (!peers.some(peer => peer.nodeId === nodeId)) this.#unresponsive.delete(nodeId)
    const source =
      sources.find(({ nodeId, state }) => state !== 'joining' && !this.#unresponsive.has(nodeId)) ??
      sources[0]
    return source && links.get(source.nodeId)
  }
}
