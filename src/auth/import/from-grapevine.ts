import { isTenantName, tenantOfName } from '../../../core/directory/tenant-names.ts'
import { entriesOf, fieldsOf, parseJson, type ImportedRecords } from './imported-records.ts'

const USER_FIELDS = ['passwordHash', 'roles', 'acl', 'clientIds', 'superuser', 'disabled']
const MAC_ADDRESS = /^[\da-f]{2}(:[\da-f]{2}){5,7}$/i

/** Reads the output of `grapevine users export`. */
export function fromGrapevine(records: ImportedRecords, text: string): void {
  const { roles, users, tenants } = fieldsOf(parseJson(text), 'the file')
  for (const [place, { name, acl }] of entriesOf(roles, 'roles')) records.addRole(place, name, acl)
  for (const [place, { name, ...user }] of entriesOf(users, 'users')) {
    const unknown = Object.keys(user).find(field => !USER_FIELDS.includes(field))
    if (unknown !== undefined) throw new Error(`${place}: ${JSON.stringify(unknown)} is not a known field`)
    records.addUser(place, name, user)
  }
  if (tenants === false) return
  // An export of version 0.3.0 does not say whether its cluster had tenants.
  const name = [...records.users.keys()].find(
    user => isTenantName(tenantOfName(user) ?? '') && (tenants === true || !MAC_ADDRESS.test(user)),
  )
  if (name === undefined) return
  records.needsTenants =
    tenants === true
      ? `${JSON.stringify(name)} belongs to a tenant`
      : `${JSON.stringify(name)} may belong to a tenant (if not, add "tenants": false to the file)`
}
