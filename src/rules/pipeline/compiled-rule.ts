import { errorMessage } from '../../../core/errors.ts'
import { limits } from '../../../core/limits.ts'
import { printable } from '../../../core/logging/printable.ts'
import { ThrottledLog } from '../../../core/logging/throttled-log.ts'
import type { Refusal } from '../../../core/ports/local-publisher.ts'
import type { PipelineContext, RuleCounters, RuleDefinition, RuleStep } from '../../../core/ports/rules.ts'
import { Compiler, type Evaluate } from './expression.ts'
import { compileAction, ruleRefusal, type Action, type RuleScope } from './rule-actions.ts'
import { actionOf, RULE_VARIABLES, ruleSchema } from './rule-schema.ts'
import { isDeletion, UnreadablePayloadError } from './scope.ts'

const DETAIL_LENGTH_MAX = 400

/** One rule, with its counters and logs. */
export class CompiledRule {
  readonly name: string
  readonly action: string
  readonly where: string | undefined
  readonly counters: RuleCounters
  readonly dependsOnlyOnTopic: boolean = false
  readonly #tenant: string
  readonly #context: PipelineContext
  readonly #condition: Evaluate<boolean> | undefined
  readonly #act: Action
  readonly #readsPayload: boolean = false
  readonly #skipsErrors: boolean = false
  readonly #errorLog: ThrottledLog
  readonly #rejectionLog: ThrottledLog

  constructor(definition: RuleDefinition, context: PipelineContext, counters: RuleCounters | undefined) {
    const { name } = definition
    const { clock, logger } = context
    this.name = name
    this.action = actionOf(definition)
    this.counters = counters ?? { name, matched: 0, applied: 0, errors: 0, lastError: null }
    this.#tenant = definition.tenant ?? ''
    this.#context = context
    this.#errorLog = new ThrottledLog(clock, (error, count) =>
      logger.warn('a rule could not be evaluated for some messages', {
        event: 'rule.failed',
        rule: name,
        error,
        count,
      }),
    )
    this.#rejectionLog = new ThrottledLog(clock, (detail, count) =>
      logger.warn('a rule rejected messages', { event: 'rule.rejected', rule: name, detail, count }),
    )
    const { data: rule, error } = ruleSchema.safeParse(definition)
    if (rule === undefined) {
      const fault = new Error(`this node cannot compile the rule: ${error.issues[0]?.message ?? ''}`)
      this.#act = () => {
        throw fault
      }
      return
    }
    const compiler = new Compiler(RULE_VARIABLES)
    this.where = rule.where
    if (rule.where !== undefined) this.#condition = compiler.condition(rule.where)
    this.#act = compileAction(rule, compiler, context.limits)
    this.#readsPayload = compiler.readsPayload || rule.schema !== undefined
    this.#skipsErrors = rule.onError === undefined ? rule.republish !== undefined : rule.onError === 'skip'
    this.dependsOnlyOnTopic =
      !this.#readsPayload && [...compiler.reads].every(read => read === 'topic' || read === 'levels')
  }

  get warnings(): string[] {
    return (this.#act.warnings ?? []).map(
      warning => `rule ${this.name}: ${printable(warning, DETAIL_LENGTH_MAX)}`,
    )
  }

  /** `tenant` is empty for the root namespace. */
  appliesIn(tenant: string): boolean {
    return this.#tenant === '*' ? tenant !== '' : this.#tenant === tenant
  }

  /** Returns undefined if the message goes on to the next rule. With `steps` it is a dry run, which is neither counted nor logged. */
  apply(scope: RuleScope, steps: RuleStep[] | undefined): Refusal | 'dropped' | undefined {
    let result: RuleStep['result'] = 'applied'
    let detail: string | undefined
    let end: Refusal | 'dropped' | undefined
    try {
      const isSkipped =
        (this.#readsPayload && isDeletion(scope.message)) || this.#condition?.(scope) === false
      const effect = isSkipped ? 'skipped' : this.#act(scope)
      if (typeof effect === 'object') detail = effect.detail
      if (typeof effect === 'object' || effect === 'dropped') end = effect
      else result = effect
    } catch (error) {
      result = 'error'
      detail = errorMessage(error)
      if (!this.#skipsErrors)
        end = {
          ...ruleRefusal(this.name, 'error', detail),
          isFailure: true,
          ruleError: payloadFreeCause(error),
        }
    }
    if (steps === undefined) this.#count(scope, result, detail)
    else steps.push({ rule: this.name, action: this.action, result, detail })
    return end
  }

  #count(scope: RuleScope, result: RuleStep['result'], detail: string | undefined): void {
    const { counters } = this
    counters.matched++
    if (result === 'applied') counters.applied++
    if (result === 'error') counters.errors++
    if (detail === undefined) return
    const [topic, publisher] = [scope.topic, scope.clientId || scope.source].map(name =>
      printable(name, limits.loggedNameLengthMax),
    )
    const text = `${topic} from ${publisher}: ${printable(detail, DETAIL_LENGTH_MAX)}`
    if (result === 'error' || this.action === 'schema')
      counters.lastError = { text, atMs: this.#context.clock.wallNow() }
    if (result === 'error') this.#errorLog.note(text)
    else this.#rejectionLog.note(text)
  }
}

/** Describes an evaluation error for viewers, who may see no payload. Returns undefined if no text is known to be free of it. */
function payloadFreeCause(error: unknown): string | undefined {
  if (error instanceof UnreadablePayloadError) return error.message
  if (!(error instanceof Error)) return undefined
  // The CEL library is loaded on demand, so its error is recognized by name.
  if (error.name === 'EvaluationError' && 'code' in error) return String(error.code).replaceAll('_', ' ')
  return payloadFreeCause(error.cause)
}
