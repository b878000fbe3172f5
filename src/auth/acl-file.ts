/**
 * `auth.aclFile`, with Mosquitto's syntax and semantics.
 *
 *    topic [read|write|readwrite|deny] <filter>     for the current user; before any `user` line, for anonymous clients
 *    user <user name>                               starts the `topic` lines of a user
 *    pattern [read|write|readwrite|deny] <filter>   for all clients; %c is the client id, %u the user name
 *
 * Patterns apply only if none of the user's own lines decides. As in Mosquitto 2.1, a placeholder grants nothing to a name with `/`.
 */
import type { Hash } from 'node:crypto'
import type { AccessClient } from '../../core/ports/access-policy.ts'
import { tenantOfTopic } from '../../core/directory/tenant-names.ts'
import { errorMessage } from '../../core/errors.ts'
import { hasWildcard, isReservedTopic, topicFilterFault } from '../../core/topic.ts'
import { AclWarnings, MOSQUITTO_PLACEHOLDER, type AclContext } from './acl-warnings.ts'
import { forEachAuthLine, lineError, type AuthFile } from './auth-file.ts'
import { BOTH_PLACEHOLDERS, CLIENT_ID, compileRule, USERNAME } from './matcher/acl-rule.ts'
import { overlap } from './matcher/filter-relations.ts'
import { RuleMatcher } from './matcher/rule-matcher.ts'
import { checkPatternDenials } from './overridden-patterns.ts'
import { DELAY, PUBLISH, READ, type RuleSource } from './rule-source.ts'

const ACTIONS = { read: READ, write: PUBLISH, readwrite: READ | PUBLISH, deny: READ | PUBLISH }

interface Pattern {
  readonly filter: string
  readonly permission: keyof typeof ACTIONS
}

/** A `topic` or `pattern` line. */
export interface AclLine extends Pattern {
  readonly isPattern: boolean
  /** The name in the preceding `user` line, if any. */
  readonly user: string | undefined
}

type NumberedLine = AclLine & { readonly number: number }

export class AclFile implements RuleSource {
  /** The tenants whose topics the rules name. */
  readonly tenants = new Set<string>()
  readonly forClaimedNames: RuleSource = {
    judge: (client, action, topic) =>
      this.#ownDecision(action, topic, client) ?? this.#patterns?.first(action, topic, client)?.isAllowed,
    mayReadSome: () => false,
  }
  /** The `topic` rules of each user. The key undefined is for anonymous clients. */
  readonly #rulesByUser = new Map<string | undefined, RuleMatcher>()
  #patterns: RuleMatcher | undefined

  add({ filter, permission, isPattern, user }: AclLine): void {
    const tenant = tenantOfTopic(filter)
    if (tenant !== undefined) this.tenants.add(tenant)
    const isAllowed = permission !== 'deny'
    const rules = (isPattern ? this.#patterns : this.#rulesByUser.get(user)) ?? new RuleMatcher()
    if (isPattern) this.#patterns = rules
    else this.#rulesByUser.set(user, rules)
    rules.add(
      compileRule({
        position: Number(isAllowed), // a denial wins, wherever it is in the file
        isAllowed,
        actions: ACTIONS[permission],
        filter: isPattern ? filter.replaceAll('%u', USERNAME).replaceAll('%c', CLIENT_ID) : filter,
        singleLevel: isAllowed ? BOTH_PLACEHOLDERS : undefined, // a/b must not reach the subtree of a
      }),
    )
  }

  /** True if the file has no `topic` or `pattern` rules, and so allows nothing. */
  get isEmpty(): boolean {
    return this.#rulesByUser.size === 0 && this.#patterns === undefined
  }

  hasUser(name: string): boolean {
    return this.#rulesByUser.has(name)
  }

  judge(client: AccessClient, action: number, topic: string): boolean | undefined {
    const own = this.#ownDecision(action, topic, client)
    if (own !== undefined || this.#patterns === undefined) return own
    if ((action & DELAY) === 0 && hasWildcardInName(client)) return false
    return this.#patterns.first(action, topic, client)?.isAllowed
  }

  mayReadSome(client: AccessClient, filter: string): boolean {
    if (this.#rulesByUser.get(client.username)?.mayReadSome(filter, client) === true) return true
    return !hasWildcardInName(client) && this.#patterns?.mayReadSome(filter, client) === true
  }

  #ownDecision(action: number, topic: string, client: AccessClient): boolean | undefined {
    return this.#rulesByUser.get(client.username)?.first(action, topic, client)?.isAllowed
  }
}

/** True if the client id or user name contains `+` or `#`, which would widen a pattern to other clients' topics. */
function hasWildcardInName({ clientId, username = '' }: AccessClient): boolean {
  return hasWildcard(clientId) || hasWildcard(username)
}

export function aclFileAt(path: string, digest?: Hash): AuthFile {
  return { path, what: 'the ACL file', key: 'auth.aclFile', digest }
}

/** Rejects with AUTH_FILE_INVALID if the file is unreadable or has an invalid line, and names the first such line. */
export async function loadAclFile(
  path: string,
  digest?: Hash,
  warnings = new AclWarnings({}),
): Promise<AclFile> {
  const acl = new AclFile()
  const lines: NumberedLine[] = []
  await forEachAclRule(aclFileAt(path, digest), (line, number) => {
    acl.add(line)
    check(line, number, warnings)
    lines.push({ ...line, number })
  })
  if (warnings.context.hasAnonymous === false) checkAnonymousDenials(lines, warnings)
  if (warnings.context.isOnlyAcl === true) checkPatternDenials(lines, warnings)
  return acl
}

/** Returns why a node would refuse the file, if it would. */
export async function aclFileFault(path: string, context: AclContext): Promise<string | undefined> {
  const warnings = new AclWarnings(context)
  try {
    await loadAclFile(path, undefined, warnings)
  } catch (error) {
    return errorMessage(error)
  }
  return warnings.denial && `line ${warnings.denial.line} of the ACL: ${warnings.denial.problem}`
}

function check({ filter, permission, isPattern, user }: AclLine, line: number, warnings: AclWarnings): void {
  const isAllowed = permission !== 'deny'
  warnings.checkTopic(line, filter, isAllowed)
  if (!isAllowed) warnings.checkReadDenial(line, filter, true)
  if (isPattern ? filter.includes('%u') : user !== undefined) warnings.checkUse(line, isAllowed)
  if (!isPattern && user !== undefined) warnings.checkUser(line, user, isAllowed)
  if (!isPattern && MOSQUITTO_PLACEHOLDER.test(filter))
    warnings.addIneffective(line, isAllowed, '%c and %u are literal text in a topic line; use a pattern line')
  if (isPattern && user !== undefined && isAllowed && !/%[cu]/.test(filter))
    warnings.add(
      line,
      'a pattern applies to all clients; use a topic line, or move it before the first user line',
    )
  if (filter.includes('${'))
    warnings.addIneffective(line, isAllowed, '${…} is literal text; use %c or %u in a pattern line')
  if (/^(read|write|readwrite|deny)\s/.test(filter))
    warnings.addIneffective(
      line,
      isAllowed,
      'a line has only one access type, and deny covers both directions',
    )
  if (/^(["']).*\1$/.test(filter))
    warnings.addIneffective(line, isAllowed, 'quotes are part of the topic; remove the quotes')
  if (!isPattern && /\s#/.test(user ?? ''))
    warnings.addIneffective(
      line,
      isAllowed,
      'the user name includes a comment; move that to a line of its own',
    )
  if (permission === 'write' && isReservedTopic(filter))
    warnings.add(line, 'no client can publish below $SYS; remove the rule')
}

/**
 * Checks the `topic` lines before the first `user` line, on a node without anonymous clients. A denial that narrows a grant among
 * them is meant for anonymous clients, and must not keep an operator from turning those off.
 */
function checkAnonymousDenials(all: readonly NumberedLine[], warnings: AclWarnings): void {
  const lines = all.filter(({ isPattern, user }) => !isPattern && user === undefined)
  const grants = lines.flatMap(({ permission, filter }) => (permission === 'deny' ? [] : [filter.split('/')]))
  const problem =
    'a topic line before any user line applies only to clients without a user name; use a pattern line'
  for (const { permission, filter, number } of lines) {
    if (permission !== 'deny') continue
    const denied = filter.split('/')
    if (grants.some(granted => overlap(granted, denied))) warnings.add(number, problem)
    else warnings.addIneffective(number, false, problem)
  }
}

/** Rejects like `loadAclFile`. */
export async function forEachAclRule(
  file: AuthFile,
  visit: (line: AclLine, number: number) => void,
): Promise<void> {
  let user: string | undefined
  await forEachAuthLine(file, (text, number) => {
    const [keyword = '', rest = ''] = splitOnce(text)
    if (keyword === 'user') {
      if (rest === '') throw lineError(file, number, 'the user name is missing after "user"')
      user = rest
      return
    }
    if (/^[{%]/.test(text))
      throw lineError(file, number, "this looks like EMQX's acl.conf, which needs auth.aclFormat: emqx")
    if (keyword !== 'topic' && keyword !== 'pattern')
      throw lineError(file, number, 'expected a line that begins with "user", "topic" or "pattern"')
    const rule = parseRule(keyword, rest)
    if (typeof rule === 'string') throw lineError(file, number, rule)
    visit({ ...rule, isPattern: keyword === 'pattern', user }, number)
  })
}

function parseRule(keyword: string, text: string): Pattern | string {
  const [first = '', rest = ''] = splitOnce(text)
  const isPermission = Object.hasOwn(ACTIONS, first)
  if (first === '' || (isPermission && rest === ''))
    return `the topic is missing; expected ${keyword} [read|write|readwrite|deny] <filter>`
  if (!isPermission && rest !== '')
    return `${JSON.stringify(first)} is none of read, write, readwrite and deny; a topic with spaces needs one of these before it`
  const filter = isPermission ? rest : first
  const fault = topicFilterFault(filter, Infinity)
  if (fault !== undefined) return `the topic ${JSON.stringify(filter)} ${fault}`
  return { filter, permission: isPermission ? (first as Pattern['permission']) : 'readwrite' }
}

/** Splits off the first word at the spaces or tabs that follow it. */
function splitOnce(text: string): readonly string[] {
  return /^(\S+)(?:[ \t]+(.*))?$/su.exec(text)?.slice(1) ?? []
}
