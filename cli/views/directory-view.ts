import type { DirectoryView, RoleView, UserView } from '../../src/schemas/admin/directory.ts'
import { indentedTable, itemDetails, itemTable, printableName, table, type Columns } from './table.ts'

const USER_COLUMNS: Columns<UserView> = {
  USER: ({ name }) => printableName(name),
  STATE: ({ disabled }) => (disabled ? 'disabled' : 'enabled'),
  PASSWORD: ({ hasPassword }) => (hasPassword ? 'set' : 'none'),
  SUPERUSER: ({ superuser }) => (superuser ? 'yes' : 'no'),
  ROLES: ({ roles }) => roles.join(', ') || '-',
  'CLIENT IDS': ({ clientIds }) => clientIds.join(', ') || 'any',
}

export function renderUsers(users: readonly UserView[]): string {
  if (users.length === 0) return 'no users; create one with grapevine users add'
  return itemTable(users, USER_COLUMNS).join('\n')
}

export function renderUser(user: UserView): string {
  const details = itemDetails(user, { ...USER_COLUMNS, REVISION: ({ revision }) => revision })
  return [...details, ...aclLines(user.acl)].join('\n')
}

export function renderRoles(roles: readonly RoleView[]): string {
  if (roles.length === 0) return 'no roles; create one with grapevine roles set'
  const rows = roles.map(({ name, acl }) => [printableName(name), String(acl.length)])
  return table([['ROLE', 'RULES'], ...rows]).join('\n')
}

export function renderRole({ name, revision, acl }: RoleView): string {
  return [`role ${printableName(name)}, revision ${revision}`, ...aclLines(acl)].join('\n')
}

function aclLines(acl: RoleView['acl']): string[] {
  return indentedTable(
    acl.map(({ permission, action, topic = [], topics = [], ...conditions }) => [
      String(permission),
      String(action),
      [topic, topics].flat().join(', '),
      Object.keys(conditions).length === 0 ? '' : JSON.stringify(conditions),
    ]),
  )
}

/** Shows the latest change to the directory, and the members that have not applied it. */
export function renderSequences({ members }: DirectoryView): string {
  const latest = Math.max(...members.map(({ sequence }) => sequence ?? 0))
  const others = members
    .filter(({ sequence }) => sequence !== latest)
    .map(({ nodeId, sequence }) => `${nodeId} (${sequence ?? 'unknown'})`)
  return `directory: sequence ${latest} on all members${others.length === 0 ? '' : ` except ${others.join(', ')}`}`
}
