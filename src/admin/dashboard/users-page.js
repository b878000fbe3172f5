// @ts-check
/** @import { RoleView, TenantView, UserView } from '../../schemas/admin/directory.ts' */
/** @import { Page } from './page.js' */
import { operatorControls } from './caller.js'
import { button, element, untrustedText } from './dom.js'
import { editDialog, RecordList } from './record-list.js'

const EXAMPLE_ACL = [{ permission: 'allow', action: 'all', topic: 'devices/${username}/#' }]

/** @param {HTMLElement} main @returns {Page} */
export function usersPage(main) {
  /** @type {RecordList<UserView>} */
  const users = new RecordList('users', ['state', 'roles', 'client ids', ''], user => [
    user.disabled ? 'disabled' : 'enabled',
    user.superuser ? 'superuser' : untrustedText(user.roles.join(', ') || 'none'),
    untrustedText(user.clientIds.join(', ') || 'any'),
    operatorControls(
      button('Edit', () => editUser(users, user)),
      ' ',
      button(
        user.disabled ? 'Enable' : 'Disable',
        () => void users.write('PATCH', user.name, { disabled: !user.disabled }),
      ),
      ' ',
      users.deleteButton(
        user.name,
        'Delete this user? Its sessions and their queued messages are deleted too.',
      ),
    ),
  ])
  /** @type {RecordList<RoleView>} */
  const roles = new RecordList('roles', ['rules', ''], role => [
    element('div', {}, role.acl.map(ruleLine)),
    operatorControls(
      button('Edit', () => editRole(roles, role)),
      ' ',
      roles.deleteButton(role.name, 'Delete this role?'),
    ),
  ])
  /** @type {RecordList<TenantView>} */
  const tenants = new RecordList('tenants', ['state', 'sessions', 'retained messages'], tenant => [
    tenant.deleting ? 'deleting' : 'active',
    usage(tenant.sessions, tenant.sessionsMax),
    usage(tenant.retained, tenant.retainedMax),
  ])
  const disabled = element(
    'p',
    { class: 'warn', hidden: true },
    'This node ignores these users and roles until it is started with auth.directory: true.',
  )
  main.append(
    disabled,
    element('h2', {}, 'Users'),
    element('p', {}, operatorControls(button('Add a user', () => editUser(users)))),
    users.place,
    element('h2', {}, 'Roles'),
    element('p', {}, operatorControls(button('Add a role', () => editRole(roles)))),
    roles.place,
    element('h2', {}, 'Tenants'),
    tenants.place,
  )
  return {
    update: async () => {
      const [{ enabled }] = await Promise.all([users.update(), roles.update(), tenants.update()])
      disabled.hidden = enabled
    },
  }
}

/** @param {RoleView['acl'][number]} rule */
function ruleLine({ permission, action, topic = [], topics = [], ...conditions }) {
  const suffix = Object.keys(conditions).length === 0 ? [] : [JSON.stringify(conditions)]
  return element('div', {}, untrustedText([permission, action, topic, topics, suffix].flat().join(' ')))
}

/** @param {RecordList<UserView>} list @param {UserView} [user] */
function editUser(list, user) {
  const name = nameInput(user)
  const password = element('input', { type: 'password', autocomplete: 'new-password', disabled: !user })
  const generate = element('input', { type: 'checkbox', checked: !user })
  generate.addEventListener('change', () => (password.disabled = generate.checked))
  const roles = element('textarea', { rows: 2 }, user?.roles.join('\n'))
  const clientIds = element('textarea', { rows: 2 }, user?.clientIds.join('\n'))
  const acl = aclInput(user?.acl ?? [], 2)
  const superuser = element('input', { type: 'checkbox', checked: user?.superuser })
  const fields = [
    element('label', {}, 'Name', name),
    element('label', { class: 'check' }, generate, ' Generate a secret'),
    element(
      'label',
      {},
      user ? 'New password (optional)' : 'Password (none for a certificate or JWT user)',
      password,
    ),
    element('label', {}, 'Roles, one per line', roles),
    element('label', {}, 'Allowed client ids, one per line (optional)', clientIds),
    element('label', {}, 'Own ACL rules, as JSON', acl),
    element('label', { class: 'check' }, superuser, ' Superuser'),
  ]
  editDialog(user ? 'Edit the user' : 'New user', fields, () =>
    list.write(user ? 'PATCH' : 'PUT', name.value, {
      ...(generate.checked ? { generate: true } : { password: password.value || undefined }),
      roles: roles.value.split('\n').filter(Boolean),
      clientIds: clientIds.value.split('\n').filter(Boolean),
      acl: parseAcl(acl.value),
      superuser: superuser.checked,
      revision: user?.revision ?? 0,
    }),
  )
}

/** @param {RecordList<RoleView>} list @param {RoleView} [role] */
function editRole(list, role) {
  const name = nameInput(role)
  const acl = aclInput(role?.acl ?? EXAMPLE_ACL, 12)
  const fields = [
    element('label', {}, 'Name', name),
    element('label', {}, 'ACL rules, as JSON; the first match decides', acl),
  ]
  editDialog(role ? 'Edit the role' : 'New role', fields, () =>
    list.write('PUT', name.value, { acl: parseAcl(acl.value), revision: role?.revision ?? 0 }),
  )
}

/** @param {{ name: string } | undefined} record */
function nameInput(record) {
  return element('input', {
    required: true,
    autocomplete: 'off',
    value: record?.name,
    readonly: record !== undefined,
  })
}

/** @param {object[]} acl @param {number} rows */
function aclInput(acl, rows) {
  return element('textarea', { rows, spellcheck: 'false' }, JSON.stringify(acl, null, 2))
}

/** @param {string} text @returns {unknown} */
function parseAcl(text) {
  try {
    return JSON.parse(text.trim() || '[]')
  } catch (error) {
    throw new Error(`The ACL rules are not valid JSON: ${String(error)}`, { cause: error })
  }
}

/** @param {number} count @param {number} max 0 if there is no quota. */
function usage(count, max) {
  return max === 0 ? `${count}` : `${count} of ${max}`
}
