import { entriesOf, fieldsOf, parseJson, type ImportedRecords } from './imported-records.ts'

const USER_FIELDS = ['passwordHash', 'roles', 'acl', 'clientIds', 'superuser', 'disabled']

/** Reads the output of `grapevine users export`. */
export function fromGrapevine(records: ImportedRecords, text: string): void {
  const { roles, users } = fieldsOf(parseJson(text), 'the file')
  for (const [place, { name, acl }] of entriesOf(roles, 'roles')) records.addRole(place, name, acl)
  for (const [place, { name, ...user }] of entriesOf(users, 'users')) {
    const unknown = Object.keys(user).find(field => !USER_FIELDS.includes(field))
    if (unknown !== undefined) throw new Error(`${place}: ${JSON.stringify(unknown)} is not a known field`)
    records.addUser(place, name, user)
  }
}
