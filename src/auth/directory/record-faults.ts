/** Validation of directory records. Each function returns a message that quotes no secret, or undefined if the value is valid. */
import { isDynsecRule } from '../../../core/directory/dynsec-rule.ts'
import { jsonBytes } from '../../../core/collections/batches.ts'
import { errorMessage } from '../../../core/errors.ts'
import { isString, listOf, where } from '../../../core/json-value.ts'
import { directoryLimits, type RoleRecord, type UserRecord } from '../../../core/ports/directory.ts'
import { ClientAcl } from '../client-acl.ts'
import { parseStoredHash } from '../password-hash.ts'
import { dynsecRuleFault } from './dynsec-acl.ts'
import { denialFault } from './role-warnings.ts'

type Unchecked<Fields> = { readonly [Key in keyof Fields]?: unknown }

const isTextList = listOf(where(isString, text => text !== ''))
const RULE_FIELDS = ['permission', 'action', 'topic', 'topics', 'qos', 'retain']

export function nameFault(name: string): string | undefined {
  if (name === '') return 'the name is empty'
  if (name === '.' || name === '..') return 'the names . and .. cannot be part of a URL'
  if (/\p{Cc}/u.test(name) || !name.isWellFormed())
    return 'the name has control characters or invalid Unicode'
  const { nameBytes } = directoryLimits
  return Buffer.byteLength(name) > nameBytes ? `the name is longer than ${nameBytes} bytes` : undefined
}

export function userRecordFault(
  user: Unchecked<UserRecord>,
  hasRole: (name: string) => boolean,
): string | undefined {
  const { passwordHash, roles = [], acl = [], clientIds = [], superuser = false, disabled = false } = user
  if (typeof superuser !== 'boolean' || typeof disabled !== 'boolean')
    return 'superuser and disabled must be true or false'
  if (!isTextList(roles) || !isTextList(clientIds))
    return 'roles and client ids must be lists of non-empty strings'
  const role = roles.find(name => !hasRole(name))
  if (role !== undefined)
    return `the role ${JSON.stringify(role)} is not defined; create it with grapevine roles set`
  const pattern = clientIds.find(id => /\$\{(?!username\})/.test(id))
  if (pattern !== undefined)
    return `the client id ${JSON.stringify(pattern)} has a placeholder other than \${username}`
  return sizeFault(user) ?? hashFault(passwordHash) ?? aclFault(acl)
}

export function roleRecordFault(role: Unchecked<RoleRecord>): string | undefined {
  return sizeFault(role) ?? aclFault(role.acl) ?? denialFault(role.acl as unknown[])
}

function hashFault(text: unknown): string | undefined {
  if (text === undefined) return undefined
  const hash = typeof text === 'string' ? parseStoredHash(text) : 'the password hash must be a string'
  return typeof hash === 'string' ? hash : undefined
}

/** Stricter than the ACL of a token: a misspelt field or placeholder would silently change what a rule allows. */
function aclFault(acl: unknown): string | undefined {
  if (!Array.isArray(acl)) return 'acl must be a list of rules'
  const ordinary = acl.filter(rule => !isDynsecRule(rule))
  try {
    ClientAcl.parse(ordinary, { clientId: 'client', username: 'user' })
  } catch (error) {
    return errorMessage(error)
  }
  for (const rule of ordinary as { topic?: string; topics?: string[] }[]) {
    const field = Object.keys(rule).find(key => !RULE_FIELDS.includes(key))
    if (field !== undefined) return `an ACL rule has the unknown field ${JSON.stringify(field)}`
    const topics = [rule.topic ?? [], rule.topics ?? []].flat()
    const topic = topics.find(text => !text.startsWith('eq ') && /\$\{(?!username\}|clientid\})/.test(text))
    if (topic !== undefined)
      return `the topic ${JSON.stringify(topic)} has a placeholder other than \${username} and \${clientid}`
  }
  return acl.filter(isDynsecRule).map(dynsecRuleFault).find(Boolean)
}

function sizeFault(record: object): string | undefined {
  const { recordBytes } = directoryLimits
  if (jsonBytes(record) <= recordBytes) return undefined
  return `the record is larger than ${recordBytes / 1024} KiB; split its rules over several roles`
}
