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
import { errorMessage } from '../../../core/errors.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { topicFilterFault } from '../../../core/topic.ts'
import { forEachAuthLine, lineError, type AuthFile } from '../auth-file.ts'
import { EmqxAcl, type ClientCondition, type EmqxRule, type TopicCondition } from './emqx-acl.ts'
import { TermError, TermReader, type Term } from './erlang-terms.ts'

const LOGGED_LINES_MAX = 20
const UNSUPPORTED_CONDITIONS = ['ipaddr', 'ipaddrs', 'client_attr', 'zone', 'listener', 'security_profile']
const NAME_FIELDS = new Map<string | undefined, 'username' | 'clientId'>([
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

/**
 * Logs each difference from EMQX once, with its lines. `hasOtherAcls` is true if clients can have roles or per-client ACLs.
 * Rejects with AUTH_FILE_INVALID, and names the first invalid line.
 */
export async function loadAclConf(file: AuthFile, logger: Logger, hasOtherAcls: boolean): Promise<EmqxAcl> {
  const reader = new TermReader()
  const conf = new AclConf()
  try {
    await forEachAuthLine({ ...file, commentPrefix: '%' }, (text, line) => {
      for (const term of reader.read(text, line)) conf.add(term)
    })
    reader.end()
  } catch (error) {
    throw error instanceof TermError ? lineError(file, error.line, error.message) : error
  }
  conf.end(hasOtherAcls)
  for (const [difference, lines] of conf.differences)
    logger.warn('the ACL file has another effect than in EMQX', {
      event: 'auth.acl-differs',
      aclFile: file.path,
      lines: [...lines].slice(0, LOGGED_LINES_MAX).join(','),
      difference,
    })
  return new EmqxAcl(conf.rules, conf.users)
}

class AclConf {
  readonly rules: EmqxRule[] = []
  readonly users = new Set<string>()
  /** The lines to which each message applies. */
  readonly differences = new Map<string, Set<number>>()
  /** The first `{allow, all}` or `{deny, all}`. No later rule can take effect. */
  #catchAll: { readonly term: Term; readonly isAllowed: boolean } | undefined
  #lastTerm: Term | undefined

  add(term: Term): void {
    const rule = this.#rule(term)
    this.#lastTerm = term
    if (this.#catchAll !== undefined) return
    const isCatchAll = atomOf(operandOf(term)) === 'all'
    if (isCatchAll) this.#catchAll = { term, isAllowed: rule.isAllowed }
    // Whatever no ACL allows is denied anyway. As a rule, `{deny, all}` would also override roles and per-client ACLs.
    if (rule.isAllowed || !isCatchAll) this.rules.push(rule)
  }

  end(hasOtherAcls: boolean): void {
    if (hasOtherAcls && this.#catchAll?.isAllowed === true)
      this.#noteDifference(
        this.#catchAll.term,
        "{allow, all} also allows the topics that a client's roles do not mention, but none to a client whose own ACL has only allow rules; if roles must limit clients, end the file with {deny, all}",
      )
    if (this.#lastTerm !== undefined && this.#catchAll === undefined)
      this.#noteDifference(
        this.#lastTerm,
        'whatever no rule matches is denied, as with authorization.no_match = deny; end the file with {deny, all} or {allow, all}',
      )
  }

  #rule(term: Term): EmqxRule {
    const fields = fieldsOf(term)
    const all: Term = { type: 'atom', text: 'all', line: term.line }
    const [permission, who = all, action = all, topics = all] = fields
    const isShort = fields.length === 2 && (atomOf(who) === 'all' || tagOf(who) === 'security_profile')
    if (!isShort && fields.length !== 4)
      throw new TermError(term, 'expected {allow | deny, WHO, ACTION, [TOPIC, …]} or {allow | deny, all}')
    const isAllowed = atomOf(permission) === 'allow'
    if (!isAllowed && atomOf(permission) !== 'deny') throw new TermError(term, 'expected allow or deny')
    return {
      isAllowed,
      who: this.#who(who, isAllowed),
      ...this.#action(action, isAllowed),
      topics:
        atomOf(topics) === 'all'
          ? [{ type: 'any', filter: '#' }]
          : listOf(topics, 'topics').map(topic => this.#topic(topic, isAllowed)),
    }
  }

  #who(term: Term, isAllowed: boolean): ClientCondition {
    if (atomOf(term) === 'all') return { matches: () => true }
    const tag = tagOf(term) ?? ''
    if (UNSUPPORTED_CONDITIONS.includes(tag)) {
      const effect = isAllowed ? 'no client in an allow rule' : 'every client in a deny rule'
      this.#noteDifference(
        term,
        `${tag} is not supported, and matches ${effect}; select the clients by user name instead`,
      )
      return { matches: () => !isAllowed }
    }
    const operand = operandOf(term)
    if (operand !== undefined && (tag === 'and' || tag === 'or')) {
      const parts = listOf(operand, 'conditions').map(part => this.#who(part, isAllowed))
      return { matches: client => parts[tag === 'and' ? 'every' : 'some'](({ matches }) => matches(client)) }
    }
    const field = NAME_FIELDS.get(tag)
    if (operand === undefined || field === undefined)
      throw new TermError(term, "expected all, {username, NAME}, {clientid, ID}, {'and', […]} or {'or', […]}")
    if (tagOf(operand) === 're') {
      const pattern = compilePattern(operandOf(operand) ?? operand)
      return { matches: ({ [field]: name }) => name !== undefined && pattern.test(asBytes(name)) }
    }
    const name = textOf(operand)
    if (field === 'username') this.users.add(name)
    return { matches: client => client[field] === name, key: `${field} ${name}` }
  }

  #action(term: Term, isAllowed: boolean): Pick<EmqxRule, 'appliesToPublish' | 'appliesToSubscribe'> {
    const operand = operandOf(term)
    const name = (operand === undefined ? atomOf(term) : tagOf(term)) ?? ''
    if (!['publish', 'subscribe', 'all', 'pubsub'].includes(name))
      throw new TermError(term, 'expected publish, subscribe, all or {ACTION, [OPTION, …]}')
    const { levels, retain } = optionsOf(operand === undefined ? [] : listOf(operand, 'options'))
    const isLimitedSubscribe = name !== 'publish' && new Set(levels).size < 3
    if (isLimitedSubscribe) {
      const effect = isAllowed ? 'allows no subscription' : 'denies subscriptions at every QoS'
      this.#noteDifference(
        term,
        `qos is not supported for subscriptions, so the rule ${effect}; use qos only with publish`,
      )
    }
    return {
      appliesToSubscribe: name !== 'publish' && !(isAllowed && isLimitedSubscribe),
      appliesToPublish: (qos, isRetained) =>
        name !== 'subscribe' && levels.includes(qos) && (retain === 'all' || retain === String(isRetained)),
    }
  }

  #topic(term: Term, isAllowed: boolean): TopicCondition {
    const text = tagOf(term) === 'eq' ? `eq ${textOf(operandOf(term) ?? term)}` : textOf(term)
    const isExact = text.startsWith('eq ')
    const filter = isExact
      ? text.slice(3)
      : text.replace(/[^/]+/g, level => FORMER_PLACEHOLDERS.get(level) ?? level)
    const fault = topicFilterFault(filter, Infinity)
    if (fault !== undefined) throw new TermError(term, `the topic ${JSON.stringify(filter)} ${fault}`)
    if (isExact) return { type: 'exact', filter }
    const names = Array.from(filter.matchAll(PLACEHOLDER), ([, name]) => name)
    if (names.some(name => name !== 'username' && name !== 'clientid')) {
      const effect = isAllowed ? 'allows nothing' : 'is denied from that level down'
      this.#noteDifference(
        term,
        `the only placeholders are \${username}, \${clientid}, %u and %c; a topic with another one ${effect}`,
      )
    }
    return { type: names.length === 0 ? 'filter' : 'template', filter }
  }

  #noteDifference({ line }: Term, difference: string): void {
    this.differences.set(difference, (this.differences.get(difference) ?? new Set<number>()).add(line))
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
