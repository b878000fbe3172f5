/** Reads Mosquitto's password file and ACL file. */
import { forEachAclRule, type AclLine } from '../acl-file.ts'
import type { ClientRule } from '../client-acl.ts'
import { denialFault } from '../directory/role-warnings.ts'
import { overlap } from '../matcher/filter-relations.ts'
import { literalTopic, patternTopic, type ImportedRecords } from './imported-records.ts'

const ACTIONS = { read: 'subscribe', write: 'publish', readwrite: 'all', deny: 'all' } as const

export async function fromMosquitto(
  records: ImportedRecords,
  passwords: string,
  aclPath: string | undefined,
): Promise<void> {
  const lines: AclLine[] = []
  if (aclPath !== undefined)
    await forEachAclRule({ path: aclPath, what: 'the ACL file', key: '--acl' }, line => lines.push(line))
  const patterns = lines.filter(({ isPattern }) => isPattern)
  const byUser = Map.groupBy(
    lines.filter(({ isPattern }) => !isPattern),
    ({ user }) => user,
  )

  const leading = rulesOf(byUser.get(undefined))
  const anonymous = [
    ...leading,
    // A denied pattern that the leading lines override is meant for the other clients.
    ...rulesOf(patterns.filter(({ filter }) => !filter.includes('%u'))).filter(
      rule => rule.permission === 'allow' || denialFault([...leading, rule]) === undefined,
    ),
  ]
  if (anonymous.length > 0) records.addRole('the anonymous rules of the ACL file', 'anonymous', anonymous)
  if (patterns.length > 0) records.addRole('the patterns of the ACL file', 'authenticated', rulesOf(patterns))
  if (patterns.some(({ filter }) => filter.includes('%c')))
    records.notes.add('stricter than Mosquitto 2.0: %c grants nothing to a client id that contains /')

  for (const [index, untrimmed] of passwords.split('\n').entries()) {
    const line = untrimmed.trim()
    if (line === '' || line.startsWith('#')) continue
    const place = `line ${index + 1}`
    const colon = line.indexOf(':')
    if (colon === -1) throw new Error(`${place}: expected <user name>:<hash of the password>`)
    const name = line.slice(0, colon).trim()
    records.addUser(place, name, {
      passwordHash: line.slice(colon + 1).trim(),
      acl: rulesOf(byUser.get(name)),
    })
  }
  // These users authenticate in another way, for example by certificate.
  for (const [name, own] of byUser)
    if (name !== undefined && !records.users.has(name))
      records.addUser(`user ${JSON.stringify(name)} of the ACL file`, name, { acl: rulesOf(own) })
  for (const name of records.users.keys()) assertSameDecisions(name, byUser.get(name) ?? [], patterns)
}

/** Mosquitto checks a user's own lines before the patterns, and lets `%u` span several levels. Roles do neither. */
function assertSameDecisions(name: string, own: readonly AclLine[], patterns: readonly AclLine[]): void {
  const user = JSON.stringify(name)
  for (const { permission, filter } of patterns) {
    const pattern = JSON.stringify(filter)
    if (permission !== 'deny') {
      if (!filter.includes('%u') || !name.includes('/')) continue
      throw new Error(
        `the pattern ${pattern} grants nothing to ${user} here, because the name has a /; rename the user, or use topic lines`,
      )
    }
    const levels = filter.replaceAll('%u', () => name).split('/')
    const denied = levels.map(level => (level.includes('%c') ? '+' : level))
    const allowed = own.find(line => line.permission !== 'deny' && overlap(line.filter.split('/'), denied))
    if (allowed !== undefined)
      throw new Error(
        `in Mosquitto the topic ${JSON.stringify(allowed.filter)} of user ${user} overrides the denied pattern ${pattern}, ` +
          'but here the denial would win; narrow one of them, or keep the file as auth.aclFile',
      )
  }
}

/** Denials come first, because in Mosquitto they win in any position. */
function rulesOf(lines: readonly AclLine[] = []): ClientRule[] {
  return lines
    .toSorted((a, b) => Number(b.permission === 'deny') - Number(a.permission === 'deny'))
    .map(({ permission, filter, isPattern }) => ({
      permission: permission === 'deny' ? 'deny' : 'allow',
      action: ACTIONS[permission],
      topic: isPattern ? patternTopic(filter) : literalTopic(filter),
    }))
}
