/** Makes the cluster's rules follow those in the configuration, rule by rule and in one write. It also stores the first list. */
import { EMPTY_HISTORY, type FileHistory } from '../../../../core/file-history.ts'
import type { Logger } from '../../../../core/ports/logger.ts'
import type { RuleDefinition, RuleList } from '../../../../core/ports/rules.ts'
import type { BrokerRules } from '../../../rules/broker-rules.ts'
import { storedRulesSchema } from '../../../rules/pipeline/rule-schema.ts'
import { causeAndRemedy, SUPERSEDED, type Attempt, type ConfiguredSetting } from './configured-setting.ts'
import { ABSENT, fingerprintsOf, historyOf, mergeFile, versionOf } from './file-merge.ts'

/** No queue can have this name. */
export const RULES_NAME = '#rules'

export class RulesFollower implements ConfiguredSetting {
  readonly name = RULES_NAME
  readonly version: string
  readonly #configured: readonly RuleDefinition[]
  readonly #rules: BrokerRules
  readonly #logger: Logger
  /** False if the file has no rules and had none before, so that they are managed elsewhere. */
  #hasOpinion: boolean
  #obstacle: string | undefined

  constructor(configured: readonly RuleDefinition[], rules: BrokerRules, logger: Logger) {
    this.version = versionOf(configured)
    this.#configured = configured
    this.#rules = rules
    this.#logger = logger
    this.#hasOpinion = configured.length > 0
  }

  async apply({ previous }: Attempt): Promise<'settled'> {
    this.#hasOpinion ||= (previous ?? ABSENT) !== ABSENT
    if (!this.#hasOpinion) return 'settled'
    const isEdited = await this.#rules.follow(stored => this.#merge(stored, previous))
    if (isEdited)
      this.#logger.info('applied an edit of the configuration', { event: 'config.applied', keys: ['rules'] })
    return 'settled'
  }

  differences(): readonly string[] {
    return this.#hasOpinion && versionOf(this.#rules.list.rules) !== this.version ? ['rules'] : []
  }

  explain(): string {
    const rest = causeAndRemedy(this.#obstacle, 'grapevine rules apply --file FILE')
    return `the rules differ between this node's configuration and the cluster, and the cluster's stay in use${rest}`
  }

  #merge(stored: RuleList | undefined, previous: string | undefined): Omit<RuleList, 'revision'> | undefined {
    if (stored === undefined) return { rules: this.#configured, fileHistory: historyOf(this.#configured) }
    const history = stored.fileHistory ?? this.#inferredHistory(stored, previous)
    const merged = mergeFile(this.#configured, previous, stored.rules, history)
    this.#obstacle = merged === undefined ? SUPERSEDED : 'some were changed through the admin API'
    if (merged === undefined) return undefined
    const fault = storedRulesSchema.safeParse(merged.definitions).error?.issues[0]?.message
    if (fault === undefined) return { rules: merged.definitions, fileHistory: merged.history }
    this.#obstacle = `they are invalid together with the rules from the admin API (${fault})`
    return undefined
  }

  /** For a list that release 0.7.0 has written. A first revision that shares a rule with this file was stored from its predecessor. */
  #inferredHistory({ revision, rules }: RuleList, previous: string | undefined): FileHistory {
    if (previous === ABSENT) return EMPTY_HISTORY
    if (previous === versionOf(rules)) return historyOf(rules)
    // After a change through the API, any difference may be intended.
    if (revision > 1) return { versions: [], applied: fingerprintsOf(this.#configured) }
    const sharesRule = rules.some(rule => this.#configured.some(({ name }) => name === rule.name))
    return sharesRule ? historyOf(rules) : EMPTY_HISTORY
  }
}
