/** The interface of every ACL, and the actions that it decides. */
import type { AccessClient } from '../../core/ports/access-policy.ts'
import type { QoS } from '../../core/qos.ts'

/** Actions are bits. Publishing has one for each combination of QoS and RETAIN, and delayed publishing has the next six. */
export const PUBLISH = 0b111111
export const DELAY_SHIFT = 6
/** Publishing to `$delayed/N/TOPIC`. Only the rules that name `$delayed` apply, and only a denial has an effect. */
export const DELAY = PUBLISH << DELAY_SHIFT
export const RECEIVE = 1 << 12
export const SUBSCRIBE = 1 << 13
export const UNSUBSCRIBE = 1 << 14
export const READ = RECEIVE | SUBSCRIBE

export function publishAction(qos: QoS, isRetained: boolean): number {
  return 1 << (qos * 2 + Number(isRetained))
}

export interface RuleSource {
  /**
   * Returns true to allow, false to deny, and undefined if no rule applies. Never throws. `action` is `RECEIVE`, or one bit of `PUBLISH` or
   * `DELAY`.
   */
  judge(client: AccessClient, action: number, topic: string): boolean | undefined
  /** False if this source lets a subscription with this filter read no topic. A source that cannot tell returns true. */
  mayReadSome(client: AccessClient, filter: string): boolean
  /** Applies the rules that concern a subscription's filter itself, which a check on delivery cannot enforce. */
  judgeFilter?(filter: string, client: AccessClient, group?: string): FilterVerdict
  mayUnsubscribe?(filter: string, client: AccessClient, group?: string): boolean
  /** If set, it replaces this source for a client whose per-client ACL is an allow list. */
  readonly denialsOnly?: RuleSource
  /** If set, it is also asked under an anonymous client's unverified user name. Only its denials count. */
  readonly forClaimedNames?: RuleSource
}

/**
 * An ACL's decision on a subscription filter. `if-readable` accepts it if some rule source's `mayReadSome` does, and
 * `if-readable-elsewhere` if that of another source does.
 */
export type FilterVerdict = 'accepted' | 'refused' | 'if-readable' | 'if-readable-elsewhere'
