/** The conditions under which a machine's workers share one retained index (PROTOCOL 10.11). */
import type { RetainedRole } from '../../../core/ports/membership.ts'
import type { RetainedUsage } from '../../../core/ports/retained-sharing.ts'
import type { MemberRoles } from './member-roles.ts'
import type { SharingContext } from './sharing-context.ts'

/** With fewer machines, the loss of one would leave a single index. */
export const SHARING_MACHINES_MIN = 3

/** A worker begins to load its own index when less than this much of a limit is left, because only an index can enforce it. */
const HEADROOM_SHARE = 0.1
const HEADROOM_MESSAGES_MIN = 10_000
const HEADROOM_BYTES_MIN = 64 * 1024 * 1024

export interface PolicyOptions {
  /** Undefined turns sharing off. */
  readonly messagesMin: number | undefined
  readonly limit: RetainedUsage
}

type PolicyContext = Pick<SharingContext, 'replica' | 'featureNeedingIndex'>

export class SharingPolicy {
  readonly #context: PolicyContext
  readonly #options: PolicyOptions
  /** Never reset: more indexes divide the large payloads among more members, so the roles would otherwise alternate forever. */
  #wasNearLimit = false

  constructor(context: PolicyContext, options: PolicyOptions) {
    this.#context = context
    this.#options = options
  }

  /** Returns the reason why this worker needs its own index, if there is one. `usage` is that of its source. */
  obstacle({ hasOutdated }: MemberRoles, usage: RetainedUsage | undefined): string | undefined {
    const { replica, featureNeedingIndex } = this.#context
    const { limit, messagesMin } = this.#options
    if (messagesMin === undefined) return 'retained.sharedIndexMessagesMin is not set'
    this.#wasNearLimit ||= usage !== undefined && isNearLimit(usage, limit)
    if (this.#wasNearLimit || isNearLimit(replica, limit))
      return 'retained.messagesMax or retained.bytesMax is nearly reached'
    if (usage !== undefined && usage.count < messagesMin / 2)
      return 'there are far fewer messages than retained.sharedIndexMessagesMin'
    return hasOutdated ? 'a member runs an older release' : featureNeedingIndex()
  }

  /** Returns the role with which a worker without an obstacle begins to share; undefined if it is too early. */
  firstRole({ self, sources, ownSource, readers }: MemberRoles): RetainedRole | undefined {
    const { replica } = this.#context
    // A new worker need not copy an index only to delete it.
    if (self?.state === 'joining')
      return replica.entryCount === 0 && readers.length > 0 ? 'reader' : undefined
    const healthy = sources.filter(({ state, health }) => state === 'ready' && health === undefined)
    const hasSources = healthy.length >= SHARING_MACHINES_MIN && healthy[0]?.nodeId === ownSource
    return hasSources && replica.count >= (this.#options.messagesMin ?? Infinity) ? 'leaving' : undefined
  }

  isAtLimit(usage: RetainedUsage): boolean {
    const { limit } = this.#options
    return usage.count >= limit.count || usage.byteCount >= limit.byteCount
  }
}

function isNearLimit(usage: RetainedUsage, limit: RetainedUsage): boolean {
  return (
    limit.count - usage.count < Math.max(HEADROOM_SHARE * limit.count, HEADROOM_MESSAGES_MIN) ||
    limit.byteCount - usage.byteCount < Math.max(HEADROOM_SHARE * limit.byteCount, HEADROOM_BYTES_MIN)
  )
}
