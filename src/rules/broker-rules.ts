/** Keeps this node's compiled rules equal to the cluster's, and changes those. */
import type { CoordinationContext } from '../../coordination/coordination-context.ts'
import { SettingFollower } from '../../coordination/settings/setting-follower.ts'
import { withRetries } from '../../coordination/store/store-calls.ts'
import { ruleSetting } from './rule-setting.ts'
import { isSameJson } from '../../core/json-value.ts'
import { EMPTY_HISTORY } from '../../core/file-history.ts'
import type { Feature } from '../../core/ports/feature.ts'
import type { Metric } from '../../core/ports/operator/node-status.ts'
import type {
  CompiledRules,
  CompileRules,
  MessageLimits,
  RuleControl,
  RuleDefinition,
  RuleList,
  RuleRefusal,
} from '../../core/ports/rules.ts'
import type { PublishIngress } from '../mqtt/publish-ingress.ts'
import type { MqttOptions } from '../mqtt/mqtt-options.ts'
import { counter } from '../../core/metric-builders.ts'

const LOAD_TIMEOUT_MS = 30_000
const COUNTERS = [
  ['matched', 'Messages that matched a filter of the rule.'],
  ['applied', 'Messages on which the action of the rule took effect.'],
  ['errors', 'Messages for which the rule could not be evaluated.'],
] as const

interface RuleOptions {
  readonly rules?: readonly RuleDefinition[]
  readonly mqtt: MqttOptions
}

interface RulePorts extends CoordinationContext {
  readonly compileRules: CompileRules
  readonly ingress: PublishIngress
}

export class BrokerRules implements RuleControl, Feature {
  /** The configured rules apply until a list is stored, so that the first messages do not pass unchecked. */
  list: RuleList
  compiled: CompiledRules
  readonly limits: MessageLimits
  readonly #ports: RulePorts
  readonly #follower: SettingFollower<RuleList>
  /** False while the cluster has never stored rules. */
  #isStored = false

  constructor(ports: RulePorts, options: RuleOptions) {
    this.#ports = ports
    this.limits = options.mqtt
    this.#follower = new SettingFollower(ruleSetting, ports, { onRecord: (_name, list) => this.#adopt(list) })
    this.list = { revision: 0, rules: options.rules ?? [] }
    this.compiled = this.#install(undefined)
  }

  /** Must finish before the node publishes anything. */
  async load(): Promise<void> {
    await withRetries(this.#ports, LOAD_TIMEOUT_MS, () => this.#refresh())
    this.#follower.start()
  }

  stop(): void {
    this.#follower.close()
  }

  apply(rules: readonly RuleDefinition[], revision?: number): Promise<RuleList | RuleRefusal> {
    return this.#update(() => {
      if (revision === undefined || revision === this.list.revision) return rules
      const message = `the rules have revision ${this.list.revision}, not ${revision}; review them and try again`
      return { refusal: 'conflict', message }
    })
  }

  delete(name: string): Promise<RuleList | RuleRefusal> {
    return this.#update(() => {
      const kept = this.list.rules.filter(rule => rule.name !== name)
      return kept.length < this.list.rules.length
        ? kept
        : { refusal: 'unknown', message: 'there is no rule of that name' }
    })
  }

  /**
   * Stores the result of `merge` by compare-and-swap, unless it is undefined. `merge` gets undefined if the cluster has never had rules.
   * Resolves to true if the stored rules have changed. A corrupt record is left to the operator.
   */
  async follow(
    merge: (stored: RuleList | undefined) => Omit<RuleList, 'revision'> | undefined,
  ): Promise<boolean> {
    for (;;) {
      const atRevision = await this.#refresh()
      const stored = this.#isStored ? this.list : undefined
      const merged = stored?.revision === 0 ? undefined : merge(stored)
      if (merged === undefined) return false
      const isChanged = !isSameJson(merged.rules, stored?.rules)
      if (!isChanged && isSameJson(merged.fileHistory, stored?.fileHistory)) return false
      const list = { revision: this.list.revision + (isChanged ? 1 : 0), ...merged }
      if (await this.#follower.write('', list, atRevision)) return isChanged && stored !== undefined
    }
  }

  explain(topic: string): ReturnType<RuleControl['explain']> {
    return { ...this.compiled.explain(topic), hook: this.#ports.ingress.hook?.matches(topic) === true }
  }

  metrics(): Metric[] {
    const ofRules = this.compiled.counters.flatMap(rule =>
      COUNTERS.map(([name, help]) => counter(`rule_${name}`, help, () => rule[name], { rule: rule.name })),
    )
    return [...ofRules, ...(this.#ports.ingress.hook?.metrics ?? [])]
  }

  /** Replaces the rules by compare-and-swap. `change` is called when `list` is current, and again after a conflict. */
  async #update(change: () => readonly RuleDefinition[] | RuleRefusal): Promise<RuleList | RuleRefusal> {
    for (;;) {
      const atRevision = await this.#refresh()
      const rules = change()
      if ('refusal' in rules) return rules
      if (this.#isStored && isSameJson(rules, this.list.rules)) return this.list
      const fileHistory = this.#isStored ? this.list.fileHistory : EMPTY_HISTORY
      const list = { revision: this.list.revision + 1, rules, fileHistory }
      if (await this.#follower.write('', list, atRevision)) return list
    }
  }

  /** Makes `list` current, and returns the record's mod revision. */
  async #refresh(): Promise<number> {
    const stored = await this.#follower.read('')
    if (stored !== undefined) this.#follower.remember('', stored)
    return stored?.revision ?? 0
  }

  #adopt(list: RuleList | undefined): void {
    if (list === undefined || (this.#isStored && isSameJson(list, this.list))) return
    this.#isStored = true
    const { logger } = this.#ports
    this.list = list
    this.compiled = this.#install(this.compiled)
    logger.info('rules loaded', { event: 'rule.loaded', revision: list.revision, count: list.rules.length })
    for (const warning of this.compiled.warnings)
      logger.warn('a part of a schema is not enforced', { event: 'rule.not-enforced', warning })
  }

  compile(rules: readonly RuleDefinition[], previous?: CompiledRules): CompiledRules {
    const { clock, logger, compileRules } = this.#ports
    return compileRules(rules, { clock, logger, limits: this.limits }, previous)
  }

  #install(previous: CompiledRules | undefined): CompiledRules {
    const compiled = this.compile(this.list.rules, previous)
    this.#ports.ingress.rules = this.list.rules.length === 0 ? undefined : compiled
    return compiled
  }
}
