import type { RetainedLink } from '../retained-links.ts'
import type { MemberRoles } from './member-roles.ts'
import type { SharingContext } from './sharing-context.ts'

/** A source is replaced after this many pings without any frame from it. */
const UNANSWERED_PINGS_MAX = 2

/** Selects a reader's source: the most preferred one that is linked and responds. */
export class SourceSelector {
  source: RetainedLink | undefined
  readonly #context: SharingContext
  /** Former sources that have not responded since. */
  readonly #unresponsive = new Set<RetainedLink>()
  #unansweredPings = 0

  constructor(context: SharingContext) {
    this.#context = context
  }

  tick(): void {
    for (const link of this.#unresponsive) {
      if (!link.isUp) this.#unresponsive.delete(link)
      else if (link !== this.source) this.ping(link)
    }
    if (this.source === undefined) return
    if (this.#unansweredPings++ >= UNANSWERED_PINGS_MAX) this.#unresponsive.add(this.source)
    this.ping(this.source)
  }

  ping(link: RetainedLink): void {
    link.send({ type: 'ping', time: this.#context.replica.hybridClock.next() })
  }

  responded(link: RetainedLink): void {
    this.#unresponsive.delete(link)
    if (link === this.source) this.#unansweredPings = 0
  }

  /** Updates `source`. */
  select({ sources, ownSource }: MemberRoles): void {
    const { links, logger } = this.#context
    const current = this.source
    const linked = sources.flatMap(({ nodeId }) => links.get(nodeId) ?? [])
    const responsive = linked.filter(link => !this.#unresponsive.has(link))
    const best = responsive[0] ?? linked.find(link => link === current) ?? linked[0]
    if (best === current) return
    this.source = best
    this.#unansweredPings = 0
    if (best === undefined) return
    logger.info('reading retained messages from the index of another member', {
      event: 'retained.source-changed',
      source: best.nodeId,
      isOnThisMachine: best.nodeId === ownSource,
    })
  }
}
