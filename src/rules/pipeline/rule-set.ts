/** Runs a list of rules in order. Each runs at most once per message and copies are not processed, so rules cannot loop. */
import type { Refusal } from '../../../core/ports/local-publisher.ts'
import type {
  CompiledRules,
  CompileRules,
  DryRun,
  MessageOrigin,
  PipelineContext,
  ResultingMessage,
  RuleCounters,
  RuleDefinition,
  RuleExplanation,
  RuleOutput,
  RuleSample,
  RuleStep,
} from '../../../core/ports/rules.ts'
import type { Publication } from '../../../core/publication.ts'
import { fullTopic, tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import { brokerMessage } from '../../mqtt/own-publications.ts'
import { asBuffer } from '../../mqtt/wire/utf8.ts'
import { CompiledRule } from './compiled-rule.ts'
import { FilterIndex } from './filter-index.ts'
import { RuleScope } from './rule-actions.ts'
import { userPropertiesOf } from './scope.ts'
import { fullOutput, localMessage, localOrigin, localTopicOf } from './tenant-view.ts'

export const compileRules: CompileRules = (rules, context, previous) => new RuleSet(rules, context, previous)

class RuleSet implements CompiledRules {
  readonly counters: readonly RuleCounters[]
  readonly #rules: readonly CompiledRule[]
  readonly #index: FilterIndex
  readonly #context: PipelineContext

  constructor(
    rules: readonly RuleDefinition[],
    context: PipelineContext,
    previous: CompiledRules | undefined,
  ) {
    const earlier = new Map(previous?.counters.map(counters => [counters.name, counters]))
    this.#rules = rules.map(rule => new CompiledRule(rule, context, earlier.get(rule.name)))
    this.#index = new FilterIndex(rules.map(({ filters }) => filters))
    this.#context = context
    this.counters = this.#rules.map(({ counters }) => counters)
  }

  get warnings(): string[] {
    return this.#rules.flatMap(rule => rule.warnings)
  }

  run(origin: MessageOrigin, message: Publication, steps?: RuleStep[]): RuleOutput | Refusal | undefined {
    const tenant = tenantOfTopic(message.topic)
    const first = this.#next(localTopicOf(tenant, message.topic), tenant ?? '', 0)
    if (first === -1) return undefined
    const output = this.#runFrom(first, this.#scopeOf(tenant, localOrigin(tenant, origin), message), steps)
    return 'reasonCode' in output ? output : fullOutput(tenant, message, output)
  }

  preview(origin: MessageOrigin, message: Publication): readonly Publication[] {
    const output = this.run(origin, message, []) ?? { message, copies: [] }
    if ('reasonCode' in output) return []
    return output.message === undefined ? output.copies : [output.message, ...output.copies]
  }

  test(sample: RuleSample): DryRun {
    const steps: RuleStep[] = []
    const scope = this.#sampleScope(sample)
    const output = this.#runFrom(this.#next(scope.topic, scope.tenant, 0), scope, steps)
    if ('reasonCode' in output)
      return { outcome: 'rejected', reasonCode: output.reasonCode, message: null, copies: [], steps }
    const message = output.message === undefined ? null : viewOf(output.message)
    const outcome = message === null ? 'dropped' : 'published'
    return { outcome, reasonCode: 0, message, copies: output.copies.map(viewOf), steps }
  }

  explain(topic: string): RuleExplanation {
    const scope = this.#sampleScope({ topic, payload: '', qos: 0, retain: false, clientId: '', user: '' })
    const rules: RuleExplanation['rules'][number][] = []
    const next = (start: number): number => this.#next(scope.topic, scope.tenant, start)
    let stopped: RuleExplanation['stopped']
    let isTopicKnown = true
    for (let at = next(0); at !== -1; at = next(at + 1)) {
      const rule = this.#rules[at] as CompiledRule
      rules.push({ name: rule.name, action: rule.action, where: rule.where })
      if (!rule.dependsOnlyOnTopic && rule.action === 'rewrite') isTopicKnown = false
      const end = rule.dependsOnlyOnTopic ? rule.apply(scope, []) : undefined
      if (end === undefined) continue
      const detail = `${end === 'dropped' ? 'dropped' : 'rejected'} by the rule ${rule.name}`
      if (isTopicKnown) stopped = { reason: 'rule', detail }
      break
    }
    const routedTopic = scope.tenant === '' ? scope.topic : fullTopic(scope.tenant, scope.topic)
    return { routedTopic, rules, ...(stopped && { stopped }) }
  }

  /** Returns the first rule from `start` on that matches the local topic and belongs to the namespace, or -1. */
  #next(topic: string, tenant: string, start: number): number {
    let at = this.#index.next(topic, start)
    while (at !== -1 && !(this.#rules[at] as CompiledRule).appliesIn(tenant))
      at = this.#index.next(topic, at + 1)
    return at
  }

  #runFrom(first: number, scope: RuleScope, steps: RuleStep[] | undefined): RuleOutput | Refusal {
    for (let at = first; at !== -1; at = this.#next(scope.topic, scope.tenant, at + 1)) {
      const rule = this.#rules[at] as CompiledRule
      const end = rule.apply(scope, steps)
      if (end === 'dropped') return { message: undefined, copies: scope.copies, droppedBy: rule.name }
      if (end !== undefined) return end
    }
    return scope
  }

  #scopeOf(tenant: string | undefined, origin: MessageOrigin, message: Publication): RuleScope {
    return new RuleScope(origin, localMessage(tenant, message), this.#context.clock.wallNow(), tenant)
  }

  #sampleScope({ topic, payload, qos, retain, clientId, user }: RuleSample): RuleScope {
    const origin = { source: { kind: 'client' }, clientId, username: user }
    return this.#scopeOf(tenantOfTopic(topic), origin, brokerMessage(topic, payload, qos, retain))
  }
}

function viewOf({ topic, payload, qos, retain, properties }: Publication): ResultingMessage {
  const userProperties = Object.fromEntries(userPropertiesOf(properties))
  return { topic, payload: asBuffer(payload).toString(), qos, retain, userProperties }
}
