/** Validates and writes an operator's changes to users and roles. */
import { batches } from '../../../core/collections/batches.ts'
import {
  directoryLimits,
  DirectoryRefusal,
  type Directory,
  type DirectoryChange,
  type RecordKind,
  type RoleRecord,
  type StoredRecord,
  type UserRecord,
} from '../../../core/ports/directory.ts'
import type { NamedUser, UserInput } from '../../../core/ports/operator/users.ts'
import type { RecordEditor, WriteOptions, Written } from '../../../core/ports/operator/record-editor.ts'
import { generateSecret, hashPassword, NEW_HASH_ITERATIONS } from '../password-hash.ts'
import { nameFault, roleRecordFault, userRecordFault } from './record-faults.ts'
import { denialFault } from './role-warnings.ts'

export class UserEditor implements RecordEditor<UserInput> {
  readonly #directory: Directory

  constructor(directory: Directory) {
    this.#directory = directory
  }

  async put(
    name: string,
    { password, generate, ...fields }: UserInput,
    options: WriteOptions,
  ): Promise<Written> {
    const generated = generate === true ? generateSecret() : undefined
    if ([password, generated, fields.passwordHash].filter(given => given !== undefined).length > 1)
      assertValid('users', name, 'give only one of password, passwordHash and generate')
    const passwordHash =
      password === undefined ? generated?.hash : await hashPassword(password, NEW_HASH_ITERATIONS)
    const head = await this.#directory.write(() => {
      const kept = recordToPatch(this.#directory, 'users', name, options)
      return [this.#change({ ...kept, ...fields, ...(passwordHash && { passwordHash }), name }, fields.acl)]
    })
    return { head, secret: generated?.secret }
  }

  async putAll(
    users: readonly NamedUser[],
    overwrite: boolean,
  ): Promise<Written & { readonly written: number }> {
    const { cache } = this.#directory
    const changesOf = (batch: readonly NamedUser[]): DirectoryChange[] =>
      batch
        .map(user => this.#change(user, user.acl))
        .filter(({ name }) => overwrite || cache.get('users', name) === undefined)
    for (const [name, same] of Map.groupBy(users, user => user.name))
      if (same.length > 1) assertValid('users', name, 'the name occurs twice')
    // This write changes nothing. It validates all users against the current directory.
    let head = await this.#directory.write(() => {
      cache.assertFits(changesOf(users))
      return []
    })
    let written = 0
    for (const batch of batches(users, directoryLimits.writeRecords, directoryLimits.writeBytes)) {
      let changes: DirectoryChange[] = []
      head = await this.#directory.write(() => (changes = changesOf(batch)))
      written += changes.length
    }
    return { head, written }
  }

  async delete(name: string, options: WriteOptions): Promise<Written> {
    const head = await this.#directory.write(() => {
      recordToPatch(this.#directory, 'users', name, { ...options, isPatch: true })
      return [{ kind: 'users', name }]
    })
    return { head }
  }

  /** Only the denials of `givenAcl` are checked, so that a stored ACL never blocks a new password or disabling the user. */
  #change(
    { name, passwordHash, roles, acl, clientIds, superuser, disabled }: NamedUser,
    givenAcl: UserRecord['acl'],
  ): DirectoryChange {
    // Default values are left out, to keep the record small.
    const record: UserRecord = {
      passwordHash,
      roles: roles?.length ? [...new Set(roles)] : undefined,
      acl: acl?.length ? acl : undefined,
      clientIds: clientIds?.length ? clientIds : undefined,
      superuser: superuser === true || undefined,
      disabled: disabled === true || undefined,
    }
    const defined = this.#directory.cache.names('roles')
    assertValid(
      'users',
      name,
      nameFault(name) ?? userRecordFault(record, role => defined.includes(role)) ?? denialFault(givenAcl),
    )
    return { kind: 'users', name, record }
  }
}

export class RoleEditor implements RecordEditor<RoleRecord> {
  readonly #directory: Directory

  constructor(directory: Directory) {
    this.#directory = directory
  }

  async put(name: string, input: RoleRecord, options: WriteOptions): Promise<Written> {
    assertValid('roles', name, nameFault(name) ?? roleRecordFault(input))
    const head = await this.#directory.write(() => {
      recordToPatch(this.#directory, 'roles', name, options)
      return [{ kind: 'roles', name, record: input }]
    })
    return { head }
  }

  async delete(name: string, options: WriteOptions): Promise<Written> {
    const { cache } = this.#directory
    const head = await this.#directory.write(() => {
      recordToPatch(this.#directory, 'roles', name, { ...options, isPatch: true })
      const holder = cache.names('users').find(user => cache.get('users', user)?.roles?.includes(name))
      if (holder === undefined) return [{ kind: 'roles', name }]
      throw new DirectoryRefusal(
        'conflict',
        `${label('users', holder)} has the ${label('roles', name)}; remove it from all users first`,
      )
    })
    return { head }
  }
}

/** Checks the preconditions of a write. Returns the current record for a patch, and undefined for a replacement. */
export function recordToPatch<Kind extends RecordKind>(
  { cache }: Directory,
  kind: Kind,
  name: string,
  { revision, isPatch = false }: WriteOptions,
): StoredRecord<Kind> | undefined {
  const record = cache.get(kind, name)
  if (record === undefined && isPatch)
    throw new DirectoryRefusal('unknown', `there is no ${label(kind, name)}`)
  if (revision === undefined || revision === (record?.revision ?? 0)) return isPatch ? record : undefined
  const what = revision === 0 ? 'already exists' : `has changed since revision ${revision}`
  throw new DirectoryRefusal('conflict', `${label(kind, name)} ${what}`)
}

function assertValid(kind: RecordKind, name: string, fault: string | undefined): void {
  if (fault !== undefined) throw new DirectoryRefusal('invalid', `${label(kind, name)}: ${fault}`)
}

function label(kind: RecordKind, name: string): string {
  return `${kind.slice(0, -1)} ${JSON.stringify(name.slice(0, directoryLimits.nameBytes))}`
}
