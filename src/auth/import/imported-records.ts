import { isMapping, type Fields } from '../../../core/json-value.ts'
import {
  directoryFull,
  directoryLimits,
  type RoleRecord,
  type UserRecord,
} from '../../../core/ports/directory.ts'
import { nameFault, roleRecordFault, userRecordFault } from '../directory/record-faults.ts'
import { denialFault } from '../directory/role-warnings.ts'

const STRING_OR_TRAILING_COMMA = /"(?:[^"\\\n]|\\.)*"?|,(?=\s*[\]}])/g

/** Collects the records of an import. Its methods throw on an invalid one, naming `place`: its line or entry in the file. */
export class ImportedRecords {
  readonly users = new Map<string, UserRecord>()
  readonly roles = new Map<string, RoleRecord>()
  /** The ways in which the result differs from the original. */
  readonly notes = new Set<string>()
  /** The reason why the cluster must enforce tenants, if it must. */
  needsTenants: string | undefined
  readonly #places = new Map<string, string>()
  readonly #clusterRoles: ReadonlySet<string>
  readonly #extraRoles: readonly string[]
  readonly #clientIds: readonly string[]

  /** Every user gets `extraRoles` in addition to its own, and `clientIds` if it has none. */
  constructor(
    clusterRoles: ReadonlySet<string>,
    extraRoles: readonly string[],
    clientIds: readonly string[] = [],
  ) {
    this.#clusterRoles = clusterRoles
    this.#extraRoles = extraRoles
    this.#clientIds = clientIds
  }

  /** The user's roles must have been added, or exist in the cluster. */
  addUser(place: string, name: unknown, fields: { readonly [Key in keyof UserRecord]?: unknown }): void {
    const isPinned = this.#clientIds.length > 0 && [fields.clientIds ?? []].flat().length === 0
    const user: typeof fields = {
      ...fields,
      roles: [fields.roles ?? [], this.#extraRoles].flat(),
      ...(isPinned && { clientIds: this.#clientIds }),
    }
    const fault =
      userRecordFault(user, role => this.roles.has(role) || this.#clusterRoles.has(role)) ??
      denialFault(user.acl as UserRecord['acl'])
    this.users.set(this.#accept('users', place, name, fault), user as UserRecord)
  }

  addRole(place: string, name: unknown, acl: unknown): void {
    this.roles.set(this.#accept('roles', place, name, roleRecordFault({ acl })), { acl } as RoleRecord)
  }

  placeOf(kind: 'users' | 'roles', name: string): string | undefined {
    return this.#places.get(`${kind}/${name}`)
  }

  #accept(kind: 'users' | 'roles', place: string, name: unknown, recordFault: string | undefined): string {
    if (typeof name !== 'string') throw new Error(`${place}: the name is missing, or is not a string`)
    const earlier = this.placeOf(kind, name)
    const fault =
      nameFault(name) ?? recordFault ?? (earlier && `${JSON.stringify(name)} is also in ${earlier}`)
    if (fault !== undefined) throw new Error(`${place}: ${fault}`)
    const countMax = directoryLimits.records[kind]
    if (this[kind].size === countMax) throw directoryFull(`${countMax} ${kind}`)
    this.#places.set(`${kind}/${name}`, place)
    return name
  }
}

/** Like `JSON.parse`, but the error quotes no part of the text, which has password hashes. */
export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    const comma = text.matchAll(STRING_OR_TRAILING_COMMA).find(([match]) => match === ',')
    if (comma !== undefined) {
      const commaLine = text.slice(0, comma.index).split('\n').length
      throw new Error(`line ${commaLine}: JSON allows no comma before ] or }; remove it`, { cause: error })
    }
    const line = /\(line (\d+) column \d+\)$/.exec(String(error))?.[1]
    throw new Error(`${line === undefined ? '' : `line ${line}: `}the file is not valid JSON`, {
      cause: error,
    })
  }
}

export function fieldsOf(value: unknown, place: string): Fields {
  if (isMapping(value)) return value
  throw new Error(`${place}: expected a JSON object`)
}

/** Returns the objects of a JSON list, each with its place. An absent list is empty. */
export function entriesOf(list: unknown, name: string): (readonly [place: string, fields: Fields])[] {
  if (list === undefined) return []
  if (!Array.isArray(list)) throw new Error(`${name}: expected a JSON list`)
  return list.map((entry, index) => {
    const place = `entry ${index + 1} of ${name}`
    return [place, fieldsOf(entry, place)]
  })
}

/** Returns another broker's topic filter unchanged. Throws if an ACL rule here would read part of it as syntax. */
export function literalTopic(topic: string): string {
  if (!topic.includes('${') && !topic.startsWith('eq ')) return topic
  throw new Error(
    `the topic ${JSON.stringify(topic)} would change its meaning, because "\${" and "eq " are ACL syntax`,
  )
}

/** Converts the placeholders of a Mosquitto pattern. */
export function patternTopic(topic: string): string {
  return literalTopic(topic).replace(/%[cu]/g, name => (name === '%c' ? '${clientid}' : '${username}'))
}
