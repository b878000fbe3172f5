/** Tells a running trace, and a publisher that asks, why a message was stopped before routing, or what it was turned into. */
import type { PublishStop } from '../../core/delivery-outcome.ts'
import { isPublication, type HookVerdict, type PublishHook } from '../../core/ports/publish-hook.ts'
import type { RuleOutput } from '../../core/ports/rules.ts'
import type { PublishObserver, TraceSource } from '../../core/ports/tracing.ts'
import type { Publication } from '../../core/publication.ts'
import type { PublishOrigin } from './publish-origin.ts'
import type { Refusal } from './publish-refusals.ts'
import { reason } from './reason-codes.ts'

const DROPPED_BY_HOOK: PublishStop = { reason: 'hook', detail: 'dropped by the onPublish hook' }

/** Exists only while somebody observes the origin's messages. */
export class IngressReports {
  readonly #observers: readonly PublishObserver[]

  static for({ observer }: PublishOrigin, { tracer }: TraceSource): IngressReports | undefined {
    if (observer === undefined && tracer === undefined) return undefined
    return new IngressReports([observer, tracer].filter(one => one !== undefined))
  }

  private constructor(observers: readonly PublishObserver[]) {
    this.#observers = observers
  }

  refused(message: Publication, refusal: Refusal): void {
    this.#stopped(message, stopOf(refusal))
  }

  /** Call before the output is routed. */
  transformed(original: Publication, { message, copies, droppedBy }: RuleOutput): void {
    if (message !== undefined) this.#replaced(original, message)
    else this.#stopped(original, { reason: 'rule', detail: `dropped by the rule ${droppedBy ?? ''}` })
    for (const copy of copies) for (const observer of this.#observers) observer.copied(original, copy)
  }

  /** Returns a hook that also reports its verdicts. */
  observing(hook: Pick<PublishHook, 'call'>): Pick<PublishHook, 'call'> {
    return {
      call: (origin, message) => {
        const report = (verdict: HookVerdict): HookVerdict => {
          if (verdict === 'dropped') this.#stopped(message, DROPPED_BY_HOOK)
          else if (isPublication(verdict)) this.#replaced(message, verdict)
          else this.refused(message, verdict)
          return verdict
        }
        const verdict = hook.call(origin, message)
        return verdict instanceof Promise ? verdict.then(report) : report(verdict)
      },
    }
  }

  #stopped(message: Publication, stop: PublishStop): void {
    for (const observer of this.#observers) observer.stopped(message, stop)
  }

  #replaced(original: Publication, result: Publication): void {
    for (const observer of this.#observers) observer.replaced(original, result)
  }
}

/** A rule's own text is left out, because it can quote the payload. */
function stopOf({ reasonCode, detail, isPolicy, isFailure, rule, ruleError }: Refusal): PublishStop {
  if (rule !== undefined && isFailure === true) {
    const cause = ruleError === undefined ? '; grapevine rules shows the error' : `: ${ruleError}`
    return { reason: 'rule', detail: `the rule ${rule} could not be evaluated${cause}` }
  }
  if (rule !== undefined) return { reason: 'rule', detail: `rejected by the rule ${rule}` }
  if (isPolicy === true) return { reason: 'hook', detail }
  return { reason: reasonCode === reason.notAuthorized ? 'denied' : 'refused', detail }
}
