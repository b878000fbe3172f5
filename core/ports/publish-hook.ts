import type { Publication } from '../publication.ts'
import type { Metric } from './operator/node-status.ts'
import type { Refusal } from './local-publisher.ts'
import type { MessageOrigin } from './rules.ts'

/** The message to publish, or why there is none. A refusal with 0x97 Quota exceeded is temporary, so the publisher should retry. */
export type HookVerdict = Publication | Refusal | 'dropped'

/**
 * The operator's `onPublish` hook. It runs after the ACL and before the rules. Each publisher keeps its order by making one call at a time.
 */
export interface PublishHook {
  readonly metrics: readonly Metric[]
  matches(topic: string): boolean
  /** Never throws or rejects, and a promise always settles. The message's buffers must not change afterwards. */
  call(origin: MessageOrigin, message: Publication): HookVerdict | Promise<HookVerdict>
  /** Resolves when the calls that are now pending for wills have settled. */
  whenWillsSettled(): Promise<unknown>
}

export function isPublication(verdict: HookVerdict): verdict is Publication {
  return verdict !== 'dropped' && 'topic' in verdict
}
