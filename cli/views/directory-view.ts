import type { DirectoryView, RoleView, UserView } from '../../src/schemas/admin/directory.ts'
import { indentedTable, printableName, table } from './table.ts'

const USER_COLUMNS = ['USER', 'STATE', 'PASSWORD', 'SUPERUSER', 'ROLES', 'CLIENT IDS']

export function renderUsers(users: readonly UserView[]): string {
  if (users.length === 0) return 'no users; create one with grapevine users add'
  return table([USER_COLUMNS, ...users.map(userRow)]).join('\n')
}

export function renderUser(user: UserView): string {
  const cells = userRow(user)
  const rows = USER_COLUMNS.map((column, index) => [column.toLowerCase(), cells[index] ?? ''])
  return [...table([...rows, ['revision', String(user.revision)]]), ...aclLines(user.acl)].join('\n')
}

export function renderRoles(roles: readonly RoleView[]): string {
  if (roles.length === 0) return 'no roles; create one with grapevine roles set'
  const rows = roles.map(({ name, acl }) => [printableName(name), String(acl.length)])
  return table([['ROLE', 'RULES'], ...rows]).join('\n')
}

export function renderRole({ name, revision, acl }: RoleView): string {
  return [`role ${printableName(name)}, revision ${revision}`, ...aclLines(acl)].join('\n')
}

function userRow({ name, disabled, hasPassword, superuser, roles, clientIds }: UserView): string[] {
  return [
    printableName(name),
    disabled ? 'disabled' : 'enabled',
    hasPassword ? 'set' : 'none',
    superuser ? 'yes' : 'no',
    roles.join(', ') || '-',
    clientIds.join(', ') || 'any',
  ]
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
