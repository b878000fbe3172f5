/** Reads Mosquitto's password file and ACL file. */
import { forEachAclRule, type AclLine } from '../acl-file.ts'
import type { ClientRule } from '../client-acl.ts'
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

  const anonymous = [
    ...rulesOf(byUser.get(undefined)),
    ...rulesOf(patterns.filter(({ filter }) => !filter.includes('%u'))),
  ]
  if (anonymous.length > 0) records.addRole('the anonymous rules of the ACL file', 'anonymous', anonymous)
  if (patterns.length > 0) records.addRole('the patterns of the ACL file', 'authenticated', rulesOf(patterns))
  if (patterns.some(({ permission }) => permission === 'deny'))
    records.notes.add('stricter: "pattern deny" now also overrides the topic lines of a user')
  if (patterns.some(({ filter }) => filter.includes('%c')))
    records.notes.add('stricter: %c grants nothing to a client id that contains /')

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
