/** The conditions under which a machine's workers share one retained index (PROTOCOL 10.11). */
import type { RetainedRole } from '../../../core/ports/membership.ts'
import type { RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import type { MemberRoles } from './member-roles.ts'
import type { SharingContext } from './sharing-context.ts'

/** With fewer machines, the loss of one would leave a single index. */
export const SHARING_MACHINES_MIN = 3
/** The most members that hold one large payload. */
const HOLDERS_MAX = 3

export interface PolicyOptions {
  /** Undefined turns sharing off. */
  readonly messagesMin: number | undefined
  readonly bytesMax: number
  /** True if the node is not part of a cluster. */
  readonly isStandalone: boolean
}

type PolicyContext = Pick<SharingContext, 'replica' | 'logger'>

export class SharingPolicy {
  readonly #context: PolicyContext
  readonly #options: PolicyOptions
  #hasLoggedBlocked = false

  constructor(context: PolicyContext, options: PolicyOptions) {
    this.#context = context
    this.#options = options
  }

  /** Returns the reason why this worker needs its own index, if there is one. `usage` is that of its source. */
  obstacle(usage: RetainedUsage | undefined): string | undefined {
    const { messagesMin, isStandalone } = this.#options
    if (messagesMin === undefined) return 'retained.sharedIndexMessagesMin is off'
    if (isStandalone) return 'the node is not part of a cluster'
    if (usage !== undefined && usage.count < messagesMin / 2)
      return 'there are far fewer messages than retained.sharedIndexMessagesMin'
    return undefined
  }

  /** Returns the role with which a worker without an obstacle begins to share; undefined if it is too early. */
  firstRole({ self, sources, ownSource, readers }: MemberRoles): RetainedRole | undefined {
    const { replica } = this.#context
    // A new worker need not copy an index only to delete it.
    if (self?.state === 'joining')
      return replica.entryCount === 0 && readers.length > 0 ? 'reader' : undefined
    const healthy = sources.filter(({ state, health }) => state === 'ready' && health === undefined)
    const hasSources = healthy.length >= SHARING_MACHINES_MIN && healthy[0]?.nodeId === ownSource
    const isLarge = replica.count >= (this.#options.messagesMin ?? Infinity)
    if (!hasSources || !isLarge) return undefined
    // Once sharing has begun, the few workers that still have an index would hardly relieve the first workers.
    return readers.length > 0 || this.#doLargePayloadsFit(healthy.length) ? 'leaving' : undefined
  }

  /** The first workers take over all large payloads, which must not bring them to `retained.bytesMax`. */
  #doLargePayloadsFit(sourceCount: number): boolean {
    const { byteCount, absentBytes } = this.#context.replica.limits
    const { bytesMax } = this.#options
    const neededBytes = byteCount + Math.ceil((HOLDERS_MAX * absentBytes) / sourceCount)
    const fits = absentBytes === 0 || neededBytes <= bytesMax
    if (!fits && !this.#hasLoggedBlocked)
      this.#context.logger.warn(
        'this worker keeps its own retained index, because the large payloads may not fit on the first workers; raise retained.bytesMax',
        { event: 'retained.sharing-blocked', neededBytes, bytesMax },
      )
    this.#hasLoggedBlocked = !fits
    return fits
  }
}
