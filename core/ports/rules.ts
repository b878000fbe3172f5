/** Rules check and change each message on the node that receives it. docs/use/RULES.md describes them. */
import type { PublishStop } from '../delivery-outcome.ts'
import type { FileHistory } from '../file-history.ts'
import type { Publication } from '../publication.ts'
import type { QoS } from '../qos.ts'
import type { Clock } from './clock.ts'
import type { Refusal } from './local-publisher.ts'
import type { Logger } from './logger.ts'

/** The keys that every version understands. src/rules/pipeline/rule-schema.ts has the others. */
export interface RuleDefinition {
  readonly name: string
  readonly filters: readonly string[]
  /** A tenant's name, or `*` for all tenants; undefined for the root namespace. */
  readonly tenant?: string | undefined
}

export interface RuleList {
  /** Counts the changes from 1. It is 0 until a list is stored. */
  readonly revision: number
  readonly rules: readonly RuleDefinition[]
  /** Absent if release 0.7.0 wrote the list. */
  readonly fileHistory?: FileHistory | undefined
}

export interface MessageOrigin {
  readonly source: { readonly kind: string }
  readonly clientId?: string | undefined
  /** The authenticated user. */
  readonly username?: string | undefined
}

export interface RuleOutput {
  /** Undefined if a rule dropped the message. */
  readonly message: Publication | undefined
  /** To be published after `message`, without passing the rules. */
  readonly copies: readonly Publication[]
  /** The name of the rule that dropped the message. */
  readonly droppedBy?: string | undefined
}

export interface RuleCounters {
  readonly name: string
  /** Messages that matched a filter. */
  matched: number
  /** Messages on which the action took effect. */
  applied: number
  errors: number
  /** The latest evaluation error or schema violation. `atMs` is wall time. */
  lastError: { readonly text: string; readonly atMs: number } | null
}

export interface SampleMessage {
  readonly topic: string
  readonly payload: string
  readonly qos: QoS
  readonly retain: boolean
}

export interface RuleSample extends SampleMessage {
  readonly clientId: string
  readonly user: string
}

export interface RuleStep {
  readonly rule: string
  readonly action: string
  /** `passed`: the payload satisfies the schema. `skipped`: `where` is false, or the message is a deletion. */
  readonly result: 'applied' | 'passed' | 'skipped' | 'error'
  readonly detail?: string | undefined
}

export type ResultingMessage = SampleMessage & { readonly userProperties: Readonly<Record<string, string>> }

export interface DryRun {
  readonly outcome: 'published' | 'dropped' | 'rejected'
  readonly reasonCode: number
  readonly message: ResultingMessage | null
  readonly copies: readonly ResultingMessage[]
  readonly steps: readonly RuleStep[]
}

export interface RuleExplanation {
  /** The topic after the rewrites that depend on nothing else. */
  readonly routedTopic: string
  /** Set if a rule stops every message on the topic. */
  readonly stopped?: PublishStop | undefined
  readonly rules: readonly {
    readonly name: string
    readonly action: string
    readonly where?: string | undefined
  }[]
}

/** A compiled list of rules. Its methods are synchronous and do not throw. */
export interface CompiledRules {
  readonly counters: readonly RuleCounters[]
  /** The parts of the rules that have no effect, such as a misspelt keyword in a schema. */
  readonly warnings: readonly string[]
  /** Returns undefined, without allocating, if no rule matches the topic. Does not modify `message`. */
  run(origin: MessageOrigin, message: Publication): RuleOutput | Refusal | undefined
  /** Returns the messages that `run` would publish. Changes no counter. */
  preview(origin: MessageOrigin, message: Publication): readonly Publication[]
  /** Changes no counter. */
  test(sample: RuleSample): DryRun
  explain(topic: string): RuleExplanation
}

export interface MessageLimits {
  readonly topicLevelsMax: number
  readonly packetBytesMax: number
  readonly allowControlCharacters?: boolean
}

export interface PipelineContext {
  readonly clock: Clock
  readonly logger: Pick<Logger, 'warn'>
  readonly limits: MessageLimits
}

/** A rule that cannot be compiled rejects the messages that match its filters. Counters continue from `previous`, by name. */
export type CompileRules = (
  rules: readonly RuleDefinition[],
  context: PipelineContext,
  previous?: CompiledRules,
) => CompiledRules

/** `conflict`: the revision differs. `unknown`: there is no such rule. */
export interface RuleRefusal {
  readonly refusal: 'conflict' | 'unknown'
  readonly message: string
}

/** Admin operations. Changes reject with COORDINATION_UNAVAILABLE if the store does not respond. */
export interface RuleControl {
  /** The list that this node applies. */
  readonly list: RuleList
  readonly limits: MessageLimits
  readonly compiled: Pick<CompiledRules, 'counters' | 'warnings' | 'test'>
  /** `hook` is true if the `onPublish` hook gets the message first. */
  explain(topic: string): RuleExplanation & { readonly hook: boolean }
  /** Compiles valid rules for a dry run, without putting them into effect. */
  compile(rules: readonly RuleDefinition[]): Pick<CompiledRules, 'test'>
  /** Replaces the list with valid rules. With `revision`, only if the stored list has that revision. */
  apply(rules: readonly RuleDefinition[], revision?: number): Promise<RuleList | RuleRefusal>
  delete(name: string): Promise<RuleList | RuleRefusal>
}
