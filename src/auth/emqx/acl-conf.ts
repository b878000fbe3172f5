/**
 * Reads the `acl.conf` of EMQX 4, 5 and 6:
 *
 *    {allow | deny, WHO, ACTION, [TOPIC, …] | all}.
 *    {allow | deny, all}.
 *
 * A condition that the node cannot evaluate is false in an allow rule and true in a deny rule. Conditions have no negation, so this can
 * only reduce access.
 */
import { RE2JS } from 're2js'
import { tenantOfTopic } from '../../../core/directory/tenant-names.ts'
import { errorMessage } from '../../../core/errors.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { topicFilterFault } from '../../../core/topic.ts'
import { LineNotes, MOSQUITTO_PLACEHOLDER, type AclWarnings } from '../acl-warnings.ts'
import { forEachAuthLine, lineError, type AuthFile } from '../auth-file.ts'
import { resolvePlaceholders, SHARED_VALUES } from '../client-acl.ts'
import { compileFailingClosed, publishActions, USERNAME, type RuleSpec } from '../matcher/acl-rule.ts'
import {
  allOf,
  ANYBODY,
  nameEquals,
  nameMatches,
  NOBODY,
  type NameField,
  type Who,
} from './client-conditions.ts'
import { ConfChecks } from './conf-checks.ts'
import { EmqxAcl } from './emqx-acl.ts'
import { TermError, TermReader, type Term } from './erlang-terms.ts'
import { READ } from '../rule-source.ts'

const UNSUPPORTED_CONDITIONS = ['ipaddr', 'ipaddrs', 'client_attr', 'zone', 'listener', 'security_profile']
const NAME_FIELDS = new Map<string | undefined, NameField>([
  ['user', 'username'],
  ['username', 'username'],
  ['client', 'clientId'],
  ['clientid', 'clientId'],
])
/** The placeholders of EMQX 4, which are whole topic levels. */
const FORMER_PLACEHOLDERS = new Map(
  Object.entries({ '%u': '${username}', '%c': '${clientid}', '%cida': '${%cida}', '%cna': '${%cna}' }),
)
const PLACEHOLDER = /\$\{([^{}]*)\}/g
/** Keeps a rule with many alternatives and many topics from needing memory for each pair. */
const SPLIT_MAX = 8
/** Estimated heap of one topic of a rule, and of one instruction of a compiled regular expression. */
const TOPIC_HEAP_BYTES = 400
const INSTRUCTION_HEAP_BYTES = 600

type TopicSpec = Pick<RuleSpec, 'filter' | 'isExact' | 'dollarTopics'>

/** Logs each difference from EMQX once, with its lines. Rejects with AUTH_FILE_INVALID, and names the first invalid line. */
export async function loadAclConf(file: AuthFile, logger: Logger, warnings: AclWarnings): Promise<EmqxAcl> {
  const reader = new TermReader()
  const conf = new AclConf(warnings)
  try {
    await forEachAuthLine({ ...file, commentPrefix: '%' }, (text, line, spend) => {
      for (const term of reader.read(text, line)) conf.add(term, spend)
    })
    reader.end()
  } catch (error) {
    throw error instanceof TermError ? lineError(file, error.line, error.message) : error
  }
  conf.end()
  for (const [difference, lines] of conf.differences)
    logger.warn('the ACL file has another effect than in EMQX', {
      event: 'auth.acl-differs',
      aclFile: file.path,
      lines,
      difference,
    })
  return conf.acl
}

class AclConf {
  readonly acl = new EmqxAcl()
  readonly differences = new LineNotes()
  readonly #warnings: AclWarnings
  readonly #checks: ConfChecks
  readonly #patterns = new Map<string, RE2JS>()
  /** The heap for patterns that has not been charged yet. */
  #patternBytes = 0
  #position = 0
  /** Set by the first `{allow, all}` or `{deny, all}`. No later rule can take effect. */
  #ending: 'allow' | 'deny' | undefined
  #lastLine: number | undefined

  constructor(warnings: AclWarnings) {
    this.#warnings = warnings
    this.#checks = new ConfChecks(this.differences, warnings)
  }

  add(term: Term, spend: (heapBytes: number) => void): void {
    const { line } = term
    const { isAllowed, who, actions, topics } = this.#rule(term)
    spend(this.#patternBytes)
    this.#patternBytes = 0
    const isForAll = atomOf(operandOf(term)) === 'all'
    if (this.#ending !== undefined) {
      const problem =
        'no rule after {allow, all} or {deny, all} takes effect; move it up, or remove the earlier one'
      // After `{deny, all}` a denial is redundant, unless it would override another ACL.
      const { hasRoles, hasClientAcls } = this.#warnings.context
      const isRedundant =
        this.#ending === 'deny' && (isForAll || (hasRoles !== true && hasClientAcls !== true))
      return isRedundant
        ? this.#warnings.add(line, problem)
        : this.#warnings.addIneffective(line, isAllowed, problem)
    }
    this.#lastLine = line
    if (isForAll) {
      this.#ending = isAllowed ? 'allow' : 'deny'
      this.#checks.checkEnd(line, isAllowed)
      // Whatever no ACL allows is denied anyway. As a rule, `{deny, all}` would also override roles and per-client ACLs.
      if (!isAllowed) return
    }
    this.acl.isEmpty = false
    if (actions === undefined) return
    const position = this.#position++
    // With a condition for each alternative, a client that many rules name beside others meets only one condition.
    const isSplit = Math.min(who.length, topics.length) <= SPLIT_MAX
    for (const alternatives of isSplit ? who.map(tests => [tests]) : [who]) {
      const id = this.acl.conditions.idOf(alternatives)
      spend(topics.length * TOPIC_HEAP_BYTES)
      for (const topic of topics) this.#addRule(line, { position, isAllowed, actions, who: id, ...topic })
    }
  }

  end(): void {
    if (this.#lastLine !== undefined && this.#ending === undefined)
      this.#checks.checkEnd(this.#lastLine, undefined)
  }

  #addRule(line: number, spec: RuleSpec): void {
    const { rules, tenants } = this.acl
    const tenant = tenantOfTopic(spec.filter)
    if (tenant !== undefined) tenants.add(tenant)
    for (const rule of compileFailingClosed(spec)) {
      if (rule.ifUnresolved === undefined) this.#checks.check(line, rule, rules)
      rules.add(rule)
    }
  }

  #rule(term: Term): { isAllowed: boolean; who: Who; actions: number | undefined; topics: TopicSpec[] } {
    const fields = fieldsOf(term)
    const all: Term = { type: 'atom', text: 'all', line: term.line }
    const [permission, who = all, action = all, topics = all] = fields
    const isShort = fields.length === 2 && (atomOf(who) === 'all' || tagOf(who) === 'security_profile')
    if (!isShort && fields.length !== 4)
      throw new TermError(term, 'expected {allow | deny, WHO, ACTION, [TOPIC, …]} or {allow | deny, all}')
    const isAllowed = atomOf(permission) === 'allow'
    if (!isAllowed && atomOf(permission) !== 'deny') throw new TermError(term, 'expected allow or deny')
    const clients = this.#who(who, isAllowed)
    const actions = this.#actions(action, isAllowed)
    return {
      isAllowed,
      who: clients,
      actions,
      topics:
        atomOf(topics) === 'all'
          ? [{ filter: '#', dollarTopics: isAllowed ? 'foreign' : 'all' }]
          : this.#itemsOf(topics, 'topics', isAllowed).flatMap(
              topic => this.#topic(topic, isAllowed, actions) ?? [],
            ),
    }
  }

  #who(term: Term, isAllowed: boolean): Who {
    if (atomOf(term) === 'all') return ANYBODY
    const tag = tagOf(term) ?? ''
    if (UNSUPPORTED_CONDITIONS.includes(tag)) {
      const effect = isAllowed ? 'no client in an allow rule' : 'every client in a deny rule'
      this.differences.add(
        term.line,
        `${tag} is not supported, and matches ${effect}; select the clients by user name instead`,
      )
      return isAllowed ? NOBODY : ANYBODY
    }
    const operand = operandOf(term)
    if (operand !== undefined && (tag === 'and' || tag === 'or')) {
      // An empty 'and' matches every client, so it does not disable a denial.
      const parts = this.#itemsOf(operand, 'conditions', isAllowed || tag === 'and').map(part =>
        this.#who(part, isAllowed),
      )
      return tag === 'and' ? allOf(parts) : parts.flat()
    }
    const field = NAME_FIELDS.get(tag)
    if (operand === undefined || field === undefined)
      throw new TermError(term, "expected all, {username, NAME}, {clientid, ID}, {'and', […]} or {'or', […]}")
    if (field === 'username') this.#checkUse(term, isAllowed)
    if (tagOf(operand) === 're') {
      const source = operandOf(operand) ?? operand
      const pattern = this.#pattern(source)
      return nameMatches(field, textOf(source), name => pattern.test(asBytes(name)))
    }
    const name = textOf(operand)
    if (field === 'username') {
      this.acl.users.add(name)
      this.#warnings.checkUser(term.line, name, isAllowed)
    }
    return nameEquals(field, name)
  }

  #pattern(term: Term): RE2JS {
    const known = this.#patterns.get(textOf(term))
    if (known !== undefined) return known
    const pattern = compilePattern(term)
    this.#patterns.set(textOf(term), pattern)
    this.#patternBytes += pattern.programSize() * INSTRUCTION_HEAP_BYTES
    return pattern
  }

  /** Returns undefined if an unsupported option leaves no action. */
  #actions(term: Term, isAllowed: boolean): number | undefined {
    const operand = operandOf(term)
    const name = (operand === undefined ? atomOf(term) : tagOf(term)) ?? ''
    if (!['publish', 'subscribe', 'all', 'pubsub'].includes(name))
      throw new TermError(term, 'expected publish, subscribe, all or {ACTION, [OPTION, …]}')
    const { levels, retain } = optionsOf(operand === undefined ? [] : listOf(operand, 'options'))
    const isLimitedSubscribe = name !== 'publish' && new Set(levels).size < 3
    if (isLimitedSubscribe) {
      const effect = isAllowed ? 'allows no subscription' : 'denies subscriptions at every QoS'
      this.differences.add(
        term.line,
        `qos is not supported for subscriptions, so the rule ${effect}; use qos only with publish`,
      )
    }
    if (name === 'subscribe' && retain !== 'all')
      this.#warnings.add(term.line, 'retain has no effect on subscriptions; use it only with publish')
    const writes = publishActions(levels, retain === 'all' ? undefined : retain === 'true')
    if (isAllowed && isLimitedSubscribe) return name === 'subscribe' ? undefined : writes
    return (name === 'subscribe' ? 0 : writes) | (name === 'publish' ? 0 : READ)
  }

  /** Returns undefined if an unsupported placeholder keeps the topic from matching. */
  #topic(term: Term, isAllowed: boolean, actions = 0): TopicSpec | undefined {
    const text = tagOf(term) === 'eq' ? `eq ${textOf(operandOf(term) ?? term)}` : textOf(term)
    const isExact = text.startsWith('eq ')
    const filter = isExact
      ? text.slice(3)
      : text.replace(/[^/]+/g, level => FORMER_PLACEHOLDERS.get(level) ?? level)
    const fault = topicFilterFault(filter, Infinity)
    if (fault !== undefined) throw new TermError(term, `the topic ${JSON.stringify(filter)} ${fault}`)
    this.#warnings.checkTopic(term.line, filter, isAllowed)
    if (!isAllowed && (actions & READ) !== 0)
      this.#warnings.checkReadDenial(term.line, filter, actions !== READ)
    const literal = isExact ? filter : filter.replace(PLACEHOLDER, '')
    if (MOSQUITTO_PLACEHOLDER.test(literal) || literal.includes('${'))
      this.#warnings.addIneffective(
        term.line,
        isAllowed,
        'a placeholder is taken as literal text; write ${username} or ${clientid}, and not inside eq',
      )
    // In EMQX 5.8.0 and earlier a leading wildcard matches `$` too, and a denial may rely on that.
    const dollarTopics = isAllowed ? 'none' : 'all'
    if (isExact) return { filter, isExact, dollarTopics }
    if (/(?:^|\/)%[cu](?:\/|$)/.test(text))
      this.differences.add(
        term.line,
        '%u and %c are replaced as in EMQX 4, whereas EMQX 5 takes them as literal text; write ${username} and ${clientid}',
      )
    const names = Array.from(filter.matchAll(PLACEHOLDER), ([, name]) => name)
    if (names.some(name => name !== 'username' && name !== 'clientid')) {
      const effect = isAllowed ? 'allows nothing' : 'is denied from that level down'
      this.differences.add(
        term.line,
        `the only placeholders are \${username}, \${clientid}, %u and %c; a topic with another one ${effect}`,
      )
    }
    const resolved = resolvePlaceholders(filter, SHARED_VALUES, isAllowed)
    if (resolved?.includes(USERNAME) === true) this.#checkUse(term, isAllowed)
    return resolved === undefined ? undefined : { filter: resolved, dollarTopics }
  }

  /** Call for each use of the user name. */
  #checkUse(term: Term, isAllowed: boolean): void {
    this.#warnings.checkUse(term.line, isAllowed)
    if (this.#warnings.context.hasImplicitTokenNames === true)
      this.differences.add(
        term.line,
        'for a client with a token, the user name is the claim sub, not the name in CONNECT; set auth.jwt.usernameClaim, or add CLAIM=%u to auth.jwt.claims',
      )
  }

  #itemsOf(term: Term, what: string, mayBeEmpty: boolean): readonly Term[] {
    const items = listOf(term, what)
    if (items.length === 0)
      this.#warnings.addIneffective(
        term.line,
        mayBeEmpty,
        `the list of ${what} is empty; fill it or remove the rule`,
      )
    return items
  }
}

/** As in EMQX, several `qos` options add up, and the first `retain` counts. */
function optionsOf(options: readonly Term[]): { levels: readonly number[]; retain: string } {
  let levels: number[] | undefined
  let retain: string | undefined
  for (const option of options) {
    const operand = operandOf(option) ?? option
    const numbers = (operand.type === 'list' ? operand.items : [operand]).map(term =>
      term.type === 'integer' ? term.value : NaN,
    )
    if (tagOf(option) === 'qos' && numbers.every(level => level <= 2))
      levels = [...(levels ?? []), ...numbers]
    else if (tagOf(option) === 'retain' && ['true', 'false', 'all'].includes(atomOf(operand) ?? ''))
      retain ??= atomOf(operand)
    else
      throw new TermError(
        option,
        'expected {qos, 0 | 1 | 2}, {qos, [QOS, …]} or {retain, true | false | all}',
      )
  }
  return { levels: levels ?? [0, 1, 2], retain: retain ?? 'all' }
}

function compilePattern(term: Term): RE2JS {
  const source = asBytes(textOf(term))
  try {
    return RE2JS.compile(source)
  } catch (error) {
    throw new TermError(
      term,
      `the regular expression is invalid in RE2, which has no lookaround or backreferences (${errorMessage(error)})`,
    )
  }
}

/** Returns one character per UTF-8 byte, because EMQX's regular expressions match bytes. */
function asBytes(text: string): string {
  return Buffer.from(text).toString('latin1')
}

function fieldsOf(term: Term): readonly Term[] {
  return term.type === 'tuple' ? term.items : []
}

function atomOf(term: Term | undefined): string | undefined {
  return term?.type === 'atom' ? term.text : undefined
}

/** Returns the atom that begins a tuple. */
function tagOf(term: Term): string | undefined {
  return atomOf(fieldsOf(term)[0])
}

/** Returns the second element of a pair. */
function operandOf(term: Term): Term | undefined {
  return fieldsOf(term).length === 2 ? fieldsOf(term)[1] : undefined
}

function listOf(term: Term, what: string): readonly Term[] {
  if (term.type !== 'list') throw new TermError(term, `expected a list of ${what} in square brackets`)
  return term.items
}

function textOf(term: Term): string {
  if (term.type !== 'string' && term.type !== 'binary')
    throw new TermError(term, 'expected a string in double quotes')
  return term.text
}
