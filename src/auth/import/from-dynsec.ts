/** Reads the file of Mosquitto's dynamic security plugin. Priorities become the order of a user's roles and of a role's rules. */
import { DYNSEC_ACTIONS, type DynsecRule } from '../../../core/directory/dynsec-rule.ts'
import { BROKER_ROOTS } from '../matcher/acl-rule.ts'
import { entriesOf, fieldsOf, literalTopic, parseJson, type ImportedRecords } from './imported-records.ts'
import { isObject, type Fields } from '../../../core/json-value.ts'

/** Holds `defaultACLAccess`, as the last role of a user. */
const DEFAULTS_ROLE = 'dynsec-defaults'
const USUAL_DEFAULTS: DynsecRule[] = [{ permission: 'allow', action: 'publishClientReceive' }]
const IF_VERSION_21 = 'add "changeIndex": 0 to the file if it is for Mosquitto 2.1'
const PLACEHOLDERS = new Map([
  ['%u', '${username}'],
  ['%c', '${clientid}'],
])
/** The plugin's other keys are in lower case. */
const CAMEL_CASE_KEYS = new Map(
  ['anonymousGroup', 'changeIndex', 'defaultACLAccess', 'publishClientSend', 'publishClientReceive'].map(
    key => [key.toLowerCase(), key],
  ),
)

/** Roles at their position in the plugin's order: highest priority first, then by name. */
interface Ranked {
  readonly name: unknown
  readonly priority: unknown
  readonly roles: readonly unknown[]
}

export function fromDynsec(records: ImportedRecords, text: string): void {
  const file = fieldsOf(withPluginKeys(parseJson(text)), 'the file')
  const rulesByRole = addRoles(records, file)
  if (rulesByRole.has(DEFAULTS_ROLE))
    throw new Error(`the role name ${DEFAULTS_ROLE} is reserved; rename that role`)
  const rulesOfAll = (roles: readonly unknown[]): DynsecRule[] =>
    roles.flatMap(role => rulesByRole.get(role) ?? [])
  const rolesOf = (place: string, holder: Fields): unknown[] =>
    inOrder(
      entriesOf(holder['roles'], `the roles in ${place}`).map(([, role]) => {
        if (!rulesByRole.has(roleNameOf(role)))
          throw new Error(`${place}: the file does not define the role ${JSON.stringify(role['rolename'])}`)
        return { name: role['rolename'], priority: role['priority'], roles: [roleNameOf(role)] }
      }),
    )

  const groupsByUser = new Map<unknown, Ranked[]>()
  let anonymousRoles: unknown[] = []
  for (const [place, group] of entriesOf(file['groups'], 'groups')) {
    const name = group['groupname']
    const roles = rolesOf(place, group)
    for (const [, { username, priority }] of entriesOf(group['clients'], `the clients in ${place}`))
      groupsByUser.getOrInsert(username, []).push({ name, priority, roles })
    if (name !== undefined && name === file['anonymousGroup']) anonymousRoles = roles
  }

  const defaults = defaultRules(fieldsOf(file['defaultACLAccess'] ?? {}, 'defaultACLAccess'))
  if (defaults.length > 0) {
    records.addRole('defaultACLAccess', DEFAULTS_ROLE, defaults)
    const summary = defaults.map(({ permission, action }) => `${permission} ${action}`).join(', ')
    records.notes.add(`defaultACLAccess became ${DEFAULTS_ROLE}, the last role of every user: ${summary}`)
  }
  if (anonymousRoles.length > 0 || defaults.some(({ permission }) => permission === 'allow'))
    records.addRole('anonymousGroup', 'anonymous', [...rulesOfAll(anonymousRoles), ...defaults])

  for (const [place, client] of entriesOf(file['clients'], 'clients')) {
    const { username, clientid = '', disabled } = client
    if (typeof clientid === 'string' && /\*$|\$\{/.test(clientid))
      throw new Error(`${place}: the client id would become a pattern that allows other ids`)
    const roles = [...rolesOf(place, client), ...inOrder(groupsByUser.get(username) ?? [])]
    // Without any dynsec rule, a SUBSCRIBE would succeed, although nothing is delivered.
    if (defaults.length > 0 || rulesOfAll(roles).length === 0) {
      if (!records.roles.has(DEFAULTS_ROLE))
        records.addRole('defaultACLAccess', DEFAULTS_ROLE, USUAL_DEFAULTS)
      roles.push(DEFAULTS_ROLE)
    }
    records.addUser(place, username, {
      passwordHash: hashOf(client),
      roles,
      clientIds: clientid === '' ? [] : [clientid],
      disabled,
    })
  }
}

/** The plugin ignores the letter case of keys, so it also enforces `clientId`. Of two spellings, it reads the first. */
function withPluginKeys(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withPluginKeys)
  if (!isObject(value)) return value
  const entries = Object.entries(value).map(([written, inner]) => {
    const key = written.toLowerCase()
    return [CAMEL_CASE_KEYS.get(key) ?? key, withPluginKeys(inner)] as const
  })
  return Object.fromEntries(entries.reverse())
}

function inOrder(entries: readonly Ranked[]): unknown[] {
  const priorityOf = ({ priority }: Ranked): number => (typeof priority === 'number' ? priority : -1)
  const bytesOf = ({ name }: Ranked): Buffer => Buffer.from(String(name))
  return entries
    .toSorted((a, b) => priorityOf(b) - priorityOf(a) || bytesOf(a).compare(bytesOf(b)))
    .flatMap(({ roles }) => roles)
}

/** Returns a rule for each default that differs from what applies when no rule matches. The plugin reads a missing default as false. */
function defaultRules(defaults: Fields): DynsecRule[] {
  const rules: DynsecRule[] = []
  if (defaults['publishClientSend'] === true) rules.push({ permission: 'allow', action: 'publishClientSend' })
  if (defaults['publishClientReceive'] !== true)
    rules.push({ permission: 'deny', action: 'publishClientReceive' })
  if (defaults['subscribe'] === true) rules.push({ permission: 'allow', action: 'subscribePattern' })
  if (defaults['unsubscribe'] !== true) rules.push({ permission: 'deny', action: 'unsubscribePattern' })
  return rules
}

/** Renames the roles whose names would make them apply to every client. */
function roleNameOf({ rolename }: Fields): unknown {
  return rolename === 'authenticated' || rolename === 'anonymous' ? `dynsec-${rolename}` : rolename
}

function hashOf({ encoded_password: encoded, password, salt, iterations }: Fields): unknown {
  return encoded ?? (password === undefined ? undefined : ['$7', iterations, salt, password].join('$'))
}

/** Returns the rules of each role by its name. */
function addRoles(records: ImportedRecords, file: Fields): Map<unknown, readonly DynsecRule[]> {
  const roles = entriesOf(file['roles'], 'roles').map(([place, role]) => ({
    place,
    role,
    rules: rulesOf(place, role),
  }))
  const clients = entriesOf(file['clients'], 'clients').map(([, client]) => client)
  const isVersion21 =
    'changeIndex' in file ||
    roles.some(({ role }) => 'allowwildcardsubs' in role) ||
    clients.some(client => 'encoded_password' in client)
  // Version 2.1 replaces these fields whenever it saves the file.
  const isVersion20 = !isVersion21 && clients.some(client => 'salt' in client)
  const named = roles.flatMap(({ rules }) => rules.flatMap(({ topic }) => /^\$[^/{][^/]*/.exec(topic) ?? []))
  const roots = [...new Set(['$SYS', '$share', ...named])].filter(root => !BROKER_ROOTS.includes(root))
  /** If the file does not show its version, each rule gets the reading that allows less. */
  const convert = (place: string, rule: Required<DynsecRule>): DynsecRule[] => {
    if (isVersion21) return [rule]
    const former = asInVersion20(rule, roots)
    if (rule.permission === 'deny') return former
    if (rule.topic.includes('${'))
      throw new Error(
        `${place}: Mosquitto 2.0 reads %c and %u literally, so the role would allow more; remove that rule, or ${IF_VERSION_21}`,
      )
    if (former.length === 1 && former[0] === rule) return former
    records.notes.add(
      isVersion20
        ? `as in Mosquitto 2.0, a subscribePattern that begins with a wildcard also allows $SYS and $share; ${IF_VERSION_21}`
        : 'stricter: as in Mosquitto 2.1, a subscribePattern that begins with a wildcard allows neither $SYS nor $share; add rules for those if the file is for 2.0',
    )
    return isVersion20 ? former : [rule]
  }
  return new Map(
    roles.map(({ place, role, rules }) => {
      const acl = rules.flatMap(rule => convert(place, rule))
      records.addRole(place, roleNameOf(role), acl)
      return [roleNameOf(role), acl]
    }),
  )
}

/** In Mosquitto 2.0, a pattern's leading wildcard also covers filters that begin with `$`. */
function asInVersion20(rule: Required<DynsecRule>, roots: readonly string[]): DynsecRule[] {
  const { permission, action, topic } = rule
  if (!action.endsWith('Pattern')) return [rule]
  if (topic === '#' || topic === '+/#') return [{ permission, action }]
  if (!topic.startsWith('+')) return [rule]
  return [rule, ...roots.map(root => ({ permission, action, topic: root + topic.slice(1) }))]
}

function rulesOf(rolePlace: string, role: Fields): Required<DynsecRule>[] {
  if (role['allowwildcardsubs'] === false)
    throw new Error(`${rolePlace}: allowwildcardsubs: false has no equivalent, so the role would allow more`)
  const literals = new Map<string, boolean>()
  const acls = entriesOf(role['acls'], `the acls in ${rolePlace}`).map(([place, acl]) => {
    const { acltype: type, topic, priority = 0, allow = false } = acl
    if (
      typeof type !== 'string' ||
      typeof topic !== 'string' ||
      typeof priority !== 'number' ||
      typeof allow !== 'boolean'
    )
      throw new Error(`${place}: acltype, topic, priority or allow is missing or has the wrong type`)
    const action = DYNSEC_ACTIONS.find(known => known.toLowerCase() === type.toLowerCase())
    if (action === undefined) throw new Error(`${place}: unknown acltype ${JSON.stringify(type)}`)
    if (!action.endsWith('Literal')) return { action, topic: withPlaceholders(topic), priority, allow }
    if (literals.get(action + topic) === !allow)
      throw new Error(
        `${place}: ${action} both allows and denies ${JSON.stringify(topic)}, and Mosquitto ignores their priorities; remove one`,
      )
    literals.set(action + topic, allow)
    return { action, topic: literalTopic(topic), priority, allow }
  })
  return acls
    .sort(
      (a, b) =>
        DYNSEC_ACTIONS.indexOf(a.action) - DYNSEC_ACTIONS.indexOf(b.action) || b.priority - a.priority,
    )
    .map(({ action, topic, allow }) => ({ permission: allow ? 'allow' : 'deny', action, topic }))
}

function withPlaceholders(topic: string): string {
  const levels = literalTopic(topic).split('/')
  return levels.map(level => PLACEHOLDERS.get(level) ?? level).join('/')
}
