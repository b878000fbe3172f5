/**
 * Collects the ACL rules that cannot work as written. Such a grant opens nothing, and causes a warning. Such a denial leaves open what
 * the operator meant to close, so its file or role is refused.
 */
import { tenantOfName } from '../../core/directory/tenant-names.ts'
import type { Logger } from '../../core/ports/logger.ts'

const LOGGED_LINES_MAX = 20

/** Finds `%u` and `%c`, but no percent-encoded byte such as `%c3`. */
export const MOSQUITTO_PLACEHOLDER = /%u|%c(?![\da-f])/

/** The settings outside the file that change what its rules do. */
export interface AclContext {
  /** A listener accepts clients without a user name. */
  readonly hasAnonymous?: boolean
  /** A listener accepts every user name, because it has no source of users. */
  readonly hasUnverifiedNames?: boolean
  /** A token's claim replaces the user name in CONNECT, and no setting says which claim. */
  readonly hasImplicitTokenNames?: boolean
  /** A token or the authentication service can supply a per-client ACL. */
  readonly hasClientAcls?: boolean
  readonly hasRoles?: boolean
  /** No role, per-client ACL or hook can grant access beside the file. */
  readonly isOnlyAcl?: boolean
  readonly hasTenants?: boolean
  readonly hasAuthorizationService?: boolean
}

/** Collects messages, each with the first lines to which it applies. */
export class LineNotes {
  readonly #lines = new Map<string, Set<number>>()

  add(line: number, message: string): void {
    const lines = this.#lines.get(message) ?? new Set<number>()
    if (lines.size < LOGGED_LINES_MAX) this.#lines.set(message, lines.add(line))
  }

  *[Symbol.iterator](): Generator<readonly [message: string, lines: string], undefined> {
    for (const [message, lines] of this.#lines) yield [message, [...lines].sort((a, b) => a - b).join(',')]
  }
}

/** The checks that the formats share. */
export class AclWarnings extends LineNotes {
  readonly context: AclContext
  /** The first denial that cannot work. */
  denial: { readonly line: number; readonly problem: string } | undefined

  constructor(context: AclContext) {
    super()
    this.context = context
  }

  addIneffective(line: number, isAllowed: boolean, problem: string): void {
    this.add(line, problem)
    if (!isAllowed && line < (this.denial?.line ?? Infinity))
      this.denial = { line, problem: `the denial cannot work: ${problem}` }
  }

  checkTopic(line: number, filter: string, isAllowed: boolean): void {
    if (filter.startsWith('$share/'))
      this.addIneffective(
        line,
        isAllowed,
        'a shared subscription is checked without $share/GROUP/; remove that prefix from the rule',
      )
    if (isAllowed && filter.startsWith('$delayed/'))
      this.add(
        line,
        'with a delay connector, $delayed/N/TOPIC needs a rule that allows TOPIC; a rule for $delayed/ only decides who may delay',
      )
  }

  /** Call for a rule that denies reading. If it denies publishing too, it still has an effect on the topics below a queue or group. */
  checkReadDenial(line: number, filter: string, deniesPublishing: boolean): void {
    const [root, name = '', level] = filter.split('/')
    const isGroup = name.includes('@')
    const isPartOfQueue = level === undefined ? isGroup : !deniesPublishing && (isGroup || level !== '#')
    if ((root === '$stream' && name !== '') || (root === '$queue' && isPartOfQueue))
      this.addIneffective(
        line,
        false,
        'read access to $queue/NAME covers all messages of the queue, its consumer groups and its stream; deny $queue/NAME instead',
      )
  }

  /** Call for a rule that depends on the user name. */
  checkUse(line: number, isAllowed: boolean): void {
    if (this.context.hasUnverifiedNames !== true) return
    const effect = isAllowed ? 'gains no right from this rule' : 'can avoid this rule by sending another name'
    this.add(
      line,
      `a listener verifies no user names, so a client there ${effect}; give the listener a source of users, such as auth.passwordFile`,
    )
  }

  checkUser(line: number, name: string, isAllowed: boolean): void {
    if (this.context.hasTenants === true && tenantOfName(name) !== undefined)
      this.addIneffective(
        line,
        isAllowed,
        "the file does not apply to a tenant's users; give them a role instead",
      )
  }

  log(logger: Logger, place: { aclFile: string } | { role: string }): void {
    for (const [problem, lines] of this)
      logger.warn('an ACL rule cannot work as written', {
        event: 'auth.acl-ineffective',
        ...place,
        lines,
        problem,
      })
  }
}
