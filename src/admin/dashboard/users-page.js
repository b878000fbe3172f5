// @ts-check
/** @import { RoleView, TenantView, UserView } from '../../schemas/admin/directory.ts' */
/** @import { Page } from './page.js' */
import { button } from './actions.js'
import { operatorControls } from './caller.js'
import { element, untrustedText } from './dom.js'
import { JsonField } from './json-text.js'
import { RecordList } from './record-list.js'

const EXAMPLE_ACL = [{ permission: 'allow', action: 'all', topic: 'devices/${username}/#' }]
const QUOTAS = /** @type {const} */ ([
  ['sessionsMax', 'Maximum sessions'],
  ['usersMax', 'Maximum users'],
  ['retainedMax', 'Maximum retained messages'],
  ['publishesPerSecond', 'Publishes per second, for each client'],
])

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
      button(user.disabled ? 'Enable' : 'Disable', () =>
        users.write('PATCH', user, { disabled: !user.disabled }),
      ),
      ' ',
      users.deleteButton(user, 'Delete this user? Its sessions and their queued messages are deleted too.'),
    ),
  ])
  /** @type {RecordList<RoleView>} */
  const roles = new RecordList('roles', ['rules', ''], role => [
    element('div', {}, role.acl.map(ruleLine)),
    operatorControls(
      button('Edit', () => editRole(roles, role)),
      ' ',
      roles.deleteButton(role, 'Delete this role?'),
    ),
  ])
  /** @type {RecordList<TenantView>} */
  const tenants = new RecordList('tenants', ['state', 'sessions', 'retained messages', ''], tenant => [
    tenant.deleting ? 'deleting' : 'active',
    usage(tenant.sessions, tenant.sessionsMax),
    usage(tenant.retained, tenant.retainedMax),
    tenant.deleting ? '' : operatorControls(button('Edit', () => editTenant(tenants, tenant))),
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
    element('p', {}, operatorControls(button('Add a tenant', () => editTenant(tenants)))),
    tenants.place,
  )
  return {
    update: async () => {
      await Promise.all([users.update(), roles.update(), tenants.update()])
      disabled.hidden = users.isEnabled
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
  const password = element('input', { type: 'password', autocomplete: 'new-password', disabled: !user })
  const generate = element('input', { type: 'checkbox', checked: !user })
  generate.addEventListener('change', () => (password.disabled = generate.checked))
  const roles = element('textarea', { rows: 2 }, user?.roles.join('\n'))
  const clientIds = element('textarea', { rows: 2 }, user?.clientIds.join('\n'))
  const acl = new JsonField('Own ACL rules, as JSON', user?.acl ?? [], 4)
  const superuser = element('input', { type: 'checkbox', checked: user?.superuser })
  const fields = [
    element('label', { class: 'check' }, generate, ' Generate a secret'),
    element(
      'label',
      {},
      user ? 'New password (optional)' : 'Password (none for a certificate or JWT user)',
      password,
    ),
    element('label', {}, 'Roles, one per line', roles),
    element('label', {}, 'Allowed client ids, one per line (optional)', clientIds),
    acl.place,
    element('label', { class: 'check' }, superuser, ' Superuser'),
  ]
  list.edit(user, fields, base => ({
    ...(generate.checked ? { generate: true } : { password: password.value || undefined }),
    roles: roles.value.split('\n').filter(Boolean),
    clientIds: clientIds.value.split('\n').filter(Boolean),
    acl: acl.read() ?? [],
    superuser: superuser.checked,
    // A disabled user that is created again stays disabled.
    disabled: (base ?? user)?.disabled,
  }))
}

/** @param {RecordList<RoleView>} list @param {RoleView} [role] */
function editRole(list, role) {
  const acl = new JsonField('ACL rules, as JSON; the first match decides', role?.acl ?? EXAMPLE_ACL, 12)
  list.edit(role, [acl.place], () => ({ acl: acl.read() ?? [] }))
}

/** @param {RecordList<TenantView>} list @param {TenantView} [tenant] */
function editTenant(list, tenant) {
  const quotas = QUOTAS.map(([key, label]) => {
    const input = element('input', { type: 'number', min: 0, required: true, value: tenant?.[key] ?? 0 })
    return { key, input, place: element('label', {}, label, input) }
  })
  const fields = [...quotas.map(({ place }) => place), element('p', { class: 'faint' }, '0 sets no quota.')]
  list.edit(tenant, fields, () =>
    Object.fromEntries(quotas.map(({ key, input }) => [key, input.valueAsNumber])),
  )
}

/** @param {number} count @param {number} max 0 if there is no quota. */
function usage(count, max) {
  return max === 0 ? `${count}` : `${count} of ${max}`
}
