/**
 * Reads the file of Mosquitto's dynamic security plugin. There the first matching role decides, and here any denial wins, so the result
 * can be stricter.
 */
import type { ClientRule } from '../client-acl.ts'
import {
  entriesOf,
  fieldsOf,
  parseJson,
  patternTopic,
  type Fields,
  type ImportedRecords,
} from './imported-records.ts'

/** In the order of the resulting rules. The plugin checks literal subscriptions before patterns, whatever their priority. */
const ACL_TYPES = ['publishClientSend', 'publishClientReceive', 'subscribeLiteral', 'subscribePattern']

export function fromDynsec(records: ImportedRecords, text: string): void {
  const file = fieldsOf(parseJson(text), 'the file')
  checkDefaults(fieldsOf(file['defaultACLAccess'] ?? {}, 'defaultACLAccess'))
  const rulesByRole = new Map<unknown, readonly ClientRule[]>()
  for (const [place, role] of entriesOf(file['roles'], 'roles')) {
    const rules = rulesOf(place, role, records.notes)
    records.addRole(place, roleNameOf(role), rules)
    rulesByRole.set(roleNameOf(role), rules)
  }
  const rolesOf = (place: string, holder: Fields): unknown[] =>
    entriesOf(holder['roles'], `the roles in ${place}`).map(([, role]) => {
      if (rulesByRole.has(roleNameOf(role))) return roleNameOf(role)
      throw new Error(`${place}: the file does not define the role ${JSON.stringify(role['rolename'])}`)
    })

  const rolesFromGroups = new Map<unknown, unknown[]>()
  for (const [place, group] of entriesOf(file['groups'], 'groups')) {
    const roles = rolesOf(place, group)
    for (const [, { username }] of entriesOf(group['clients'], `the clients in ${place}`))
      rolesFromGroups.set(username, [...(rolesFromGroups.get(username) ?? []), ...roles])
    if (file['anonymousGroup'] === undefined || group['groupname'] !== file['anonymousGroup']) continue
    const rules = roles.flatMap(role => rulesByRole.get(role) ?? [])
    if (roles.length > 1)
      rules.sort((a, b) => Number(b.permission === 'deny') - Number(a.permission === 'deny'))
    records.addRole(place, 'anonymous', rules)
  }

  for (const [place, client] of entriesOf(file['clients'], 'clients')) {
    const { username, clientid = '', disabled } = client
    if (typeof clientid === 'string' && /\*$|\$\{/.test(clientid))
      throw new Error(`${place}: the client id would become a pattern that allows other ids`)
    records.addUser(place, username, {
      passwordHash: hashOf(client),
      roles: [...rolesOf(place, client), ...(rolesFromGroups.get(username) ?? [])],
      clientIds: clientid === '' ? [] : [clientid],
      disabled,
    })
  }
}

function checkDefaults(defaults: Fields): void {
  const supported = { publishClientSend: false, subscribe: false, publishClientReceive: true }
  for (const [type, value] of Object.entries(supported))
    if ((defaults[type] ?? value) !== value)
      throw new Error(`defaultACLAccess.${type} must be ${value}; express the default as rules of a role`)
}

/** Renames the roles whose names would make them apply to every client. */
function roleNameOf({ rolename }: Fields): unknown {
  return rolename === 'authenticated' || rolename === 'anonymous' ? `dynsec-${rolename}` : rolename
}

function hashOf({ encoded_password: encoded, password, salt, iterations }: Fields): unknown {
  return encoded ?? (password === undefined ? undefined : ['$7', iterations, salt, password].join('$'))
}

function rulesOf(rolePlace: string, role: Fields, notes: Set<string>): ClientRule[] {
  if (role['allowwildcardsubs'] === false)
    throw new Error(`${rolePlace}: allowwildcardsubs: false has no equivalent, so the role would allow more`)
  const acls = entriesOf(role['acls'], `the acls in ${rolePlace}`).flatMap(([place, acl]) => {
    const { acltype: type, topic, priority = 0, allow = false } = acl
    if (
      typeof type !== 'string' ||
      typeof topic !== 'string' ||
      typeof priority !== 'number' ||
      typeof allow !== 'boolean'
    )
      throw new Error(`${place}: acltype, topic, priority or allow is missing or has the wrong type`)
    if (type.startsWith('unsubscribe')) {
      if (!allow) notes.add('unsubscribe ACLs were left out: a client can always unsubscribe')
      return []
    }
    if (!ACL_TYPES.includes(type)) throw new Error(`${place}: unknown acltype ${JSON.stringify(type)}`)
    if (!allow)
      notes.add('stricter: a denial now overrides other roles, and also filters wider subscriptions')
    if (/%[cu]/.test(topic))
      notes.add('%c and %u were converted to placeholders, which grant nothing to a name with /, + or #')
    // Receiving is allowed by default, so such a rule grants nothing that a subscribe rule does not.
    return type === 'publishClientReceive' && allow ? [] : [{ type, topic, priority, allow }]
  })
  acls.sort(
    (a, b) =>
      ACL_TYPES.indexOf(a.type) - ACL_TYPES.indexOf(b.type) ||
      b.priority - a.priority ||
      Number(a.allow) - Number(b.allow),
  )
  return acls.map(({ type, topic, allow }) => ({
    permission: allow ? 'allow' : 'deny',
    action: type === 'publishClientSend' ? 'publish' : 'subscribe',
    topic: type === 'subscribeLiteral' ? `eq ${topic}` : patternTopic(topic),
  }))
}
