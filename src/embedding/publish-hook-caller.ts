/** Calls `onPublish`, and applies the timeout and the failure policy. */
import { ThrottledLog } from '../../core/logging/throttled-log.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import { isPublication, type HookVerdict, type PublishHook } from '../../core/ports/publish-hook.ts'
import type { MessageOrigin, PipelineContext } from '../../core/ports/rules.ts'
import type { Publication } from '../../core/publication.ts'
import { tenantOfTopic } from '../../core/directory/tenant-names.ts'
import type { Timeline } from '../../core/timeline.ts'
import { HookBusyError } from '../auth/access-hooks.ts'
import { refusals } from '../mqtt/publish-refusals.ts'
import { FilterIndex } from '../rules/pipeline/filter-index.ts'
import { fullOutput, localMessage, localOrigin, localTopicOf } from '../rules/pipeline/tenant-view.ts'
import { describeThrown } from './describe-thrown.ts'
import { hookMessageOf, verdictOf } from './hook-messages.ts'
import type { Hooks, PublishContext } from './hooks-api.ts'
import { PendingCalls } from './pending-calls.ts'
import { counter } from '../../core/metric-builders.ts'
import { networkClientId } from '../../core/in-process.ts'

const COUNTERS = [
  ['calls', 'Messages that matched publishFilters.'],
  ['dropped', 'Messages that onPublish dropped.'],
  ['rejected', 'Messages that onPublish rejected.'],
  ['errors', 'Calls of onPublish that threw or had an invalid result.'],
  ['timeouts', 'Calls of onPublish that timed out, or were not made because too many were pending.'],
] as const

interface CallerContext extends PipelineContext {
  readonly timeline: Pick<Timeline, 'now'>
  readonly timeoutMs: number
  readonly onFailure: 'reject' | 'allow'
}

export class PublishHookCaller implements PublishHook {
  readonly #hooks: Hooks
  readonly #context: CallerContext
  readonly #filters: FilterIndex
  readonly #pending: PendingCalls
  /** By client id. A returning client's messages wait, so that its will cannot overwrite a newer status. */
  readonly #pendingWills = new Map<string | undefined, Promise<unknown>>()
  readonly #counts = { calls: 0, dropped: 0, rejected: 0, errors: 0, timeouts: 0 }
  readonly #failureLog: ThrottledLog

  constructor(hooks: Hooks, context: CallerContext) {
    const { clock, logger, timeoutMs, onFailure } = context
    this.#hooks = hooks
    this.#context = context
    this.#filters = new FilterIndex([hooks.publishFilters ?? []])
    this.#pending = new PendingCalls(clock, timeoutMs)
    this.#failureLog = new ThrottledLog(clock, (error, count) =>
      logger.warn('the onPublish hook failed', { event: 'hook.failed', onFailure, error, count }),
    )
  }

  get metrics(): Metric[] {
    return COUNTERS.map(([name, help]) => counter(`hook_${name}`, help, () => this.#counts[name]))
  }

  matches(topic: string): boolean {
    return this.#filters.next(localTopicOf(tenantOfTopic(topic), topic), 0) === 0
  }

  call(origin: MessageOrigin, message: Publication): HookVerdict | Promise<HookVerdict> {
    const { clientId, source } = origin
    const wills = this.#pendingWills
    const verdict =
      wills.get(clientId)?.then(() => this.#invoke(origin, message)) ?? this.#invoke(origin, message)
    if (source.kind === 'will' && verdict instanceof Promise) {
      const settled: Promise<unknown> = verdict.then(
        () => wills.get(clientId) === settled && wills.delete(clientId),
      )
      wills.set(clientId, settled)
    }
    return verdict
  }

  whenWillsSettled(): Promise<unknown> {
    return Promise.all(this.#pendingWills.values())
  }

  #invoke(origin: MessageOrigin, message: Publication): HookVerdict | Promise<HookVerdict> {
    const source = origin.source.kind as PublishContext['source']
    this.#counts.calls++
    try {
      // A will cannot be retried, and a network failure fires many at once.
      if (source !== 'will') this.#pending.checkCapacity()
      const tenant = tenantOfTopic(message.topic)
      const publisher = localOrigin(tenant, origin)
      const local = localMessage(tenant, message)
      const context = {
        clientId: networkClientId(publisher.clientId),
        username: publisher.username,
        tenant,
        source,
      }
      const result = this.#hooks.onPublish?.(hookMessageOf(local, this.#context.timeline.now()), context)
      const isAsync = typeof (result as Partial<PromiseLike<unknown>> | undefined)?.then === 'function'
      return isAsync ? this.#await(result, message) : this.#judge(result, message)
    } catch (error) {
      return this.#fail(error, message)
    }
  }

  async #await(result: unknown, message: Publication): Promise<HookVerdict> {
    try {
      return this.#judge(await this.#pending.wait(result), message)
    } catch (error) {
      return this.#fail(error, message)
    }
  }

  #judge(result: unknown, message: Publication): HookVerdict {
    const { timeline, limits } = this.#context
    const tenant = tenantOfTopic(message.topic)
    const verdict = verdictOf(result, localMessage(tenant, message), timeline.now(), limits)
    if (!isPublication(verdict)) this.#counts[verdict === 'dropped' ? 'dropped' : 'rejected']++
    if (tenant === undefined || !isPublication(verdict)) return verdict
    const output = fullOutput(tenant, message, { message: verdict, copies: [] })
    return 'reasonCode' in output ? output : (output.message as Publication)
  }

  #fail(error: unknown, message: Publication): HookVerdict {
    const isBusy = error instanceof HookBusyError
    this.#counts[isBusy ? 'timeouts' : 'errors']++
    this.#failureLog.note(isBusy ? error.message : describeThrown(error))
    if (this.#context.onFailure === 'allow') return message
    return isBusy ? refusals.hookBusy : refusals.hookFailed
  }
}
