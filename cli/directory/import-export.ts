import { isDeepStrictEqual } from 'node:util'
import type { Argv } from 'yargs'
import { batches, jsonBytes } from '../../core/collections/batches.ts'
import { errorMessage } from '../../core/errors.ts'
import { DirectoryUsage } from '../../core/directory/directory-usage.ts'
import { tenantOfName } from '../../core/directory/tenant-names.ts'
import { counted } from '../../core/plural.ts'
import { directoryLimits, DirectoryRefusal, type RoleRecord } from '../../core/ports/directory.ts'
import type { NamedUser } from '../../core/ports/operator/users.ts'
import {
  directoryOps,
  recordOps,
  type Confirmation,
  type RoleView,
  type TenantView,
} from '../../src/schemas/admin/directory.ts'
import type { ImportedRecords } from '../../src/auth/import/imported-records.ts'
import { PBKDF2_DIGESTS } from '../../src/auth/password-hash.ts'
import { assertWithinTenants } from '../../src/auth/tenants/tenant-constraints.ts'
import type { AdminClient } from '../admin/admin-client.ts'
import { adminClient, type AdminArguments } from '../admin/admin-options.ts'
import { LIST, TEXT, toggle, withLists, type OptionsOf } from '../define-command.ts'
import { say, UsageError } from '../errors.ts'
import { print, printResult } from '../io.ts'
import { progressBar } from '../progress-bar.ts'
import { IMPORT_FORMATS, readImport } from './read-import.ts'
import { fetchRecords, recordName, reportConfirmation } from './record-requests.ts'

interface Contents {
  readonly roles: readonly (RoleRecord & { readonly name: string })[]
  readonly users: readonly NamedUser[]
}

/** Half of the admin server's limit for a request body. */
const REQUEST_BYTES_MAX = 512 * 1024
/** Upper bound on what a stored record adds to its exported form. */
const RECORD_OVERHEAD_BYTES = 48

export function addImportOptions(yargs: Argv<AdminArguments>) {
  return withLists(yargs, ['role', 'client-id'])
    .positional('file', { type: 'string', demandOption: true })
    .option('format', { choices: IMPORT_FORMATS, demandOption: true })
    .option('acl', { ...TEXT, describe: 'ACL file that goes with the password file (mosquitto)' })
    .option('hash', {
      choices: ['bcrypt', 'sha256', 'pbkdf2'] as const,
      describe: 'password hash algorithm (emqx)',
    })
    .option('salt-position', { choices: ['prefix', 'suffix'] as const, describe: 'for --hash sha256' })
    .option('digest', { choices: PBKDF2_DIGESTS, describe: 'for --hash pbkdf2: the mac_fun of EMQX' })
    .option('iterations', { ...TEXT, describe: 'for --hash pbkdf2' })
    .option('role', { ...LIST, describe: 'give every imported user this role' })
    .option('client-id', {
      ...LIST,
      describe: 'limit imported users that have no client ids to this one, with ${username} and a final *',
    })
    .option('overwrite', toggle('replace existing users and roles'))
    .option('dry-run', toggle('validate and report, but write nothing'))
}

/** Prints JSON with one record per line. */
export async function exportUsers(argv: AdminArguments): Promise<void> {
  const client = adminClient(argv)
  const { roles, users } = await fetchContents(client)
  const tenants = (await fetchTenants(client)) !== undefined
  const lines = (records: readonly object[]): string =>
    records.map(record => `\n${JSON.stringify(record)}`).join()
  print(`{"tenants":${tenants},"roles":[${lines(roles)}\n],"users":[${lines(users)}\n]}`)
}

export async function importUsers(argv: OptionsOf<typeof addImportOptions>): Promise<void> {
  const { file, overwrite, 'dry-run': dryRun } = argv
  const client = adminClient(argv)
  const existing = await fetchContents(client)
  const tenants = await fetchTenants(client)
  let records: ImportedRecords
  let writes: Contents
  try {
    const bar = progressBar('hashing passwords')
    const roles = new Set(existing.roles.map(({ name }) => name))
    records = await readImport(argv, roles, share => bar.show(share)).finally(() => bar.close())
    if (tenants === undefined && records.needsTenants !== undefined)
      throw new Error(
        `${records.needsTenants}, but the cluster has no tenants; set auth.tenants and create them first`,
      )
    writes = planWrites(records, existing, overwrite)
    assertFits(existing, writes, tenants !== undefined)
    const changes = (['roles', 'users'] as const).flatMap(kind =>
      writes[kind].map(({ name, ...record }) => ({ kind, name, record, place: records.placeOf(kind, name) })),
    )
    if (tenants) assertWithinTenants(() => existing.users.map(({ name }) => name), tenants, changes)
  } catch (error) {
    const code = error instanceof DirectoryRefusal && error.reason === 'full' ? 'DIRECTORY_FULL: ' : ''
    throw new UsageError(`${code}nothing was imported from ${file}: ${errorMessage(error)}`)
  }
  const confirmation = dryRun ? undefined : await write(client, writes, overwrite)
  if (confirmation !== undefined) reportConfirmation(confirmation)
  const report = {
    dryRun,
    users: writes.users.length,
    roles: writes.roles.length,
    skipped: records.users.size - writes.users.length,
    notes: [...records.notes],
    pending: confirmation?.pending ?? [],
  }
  printResult(argv, report, ({ users, roles, skipped, notes }) =>
    [
      `${dryRun ? 'would import' : 'imported'} ${counted(users, 'user')} and ${counted(roles, 'role')}`,
      ...(skipped === 0 ? [] : [`skipped ${counted(skipped, 'existing user')}; --overwrite replaces them`]),
      ...notes,
    ].join('\n'),
  )
}

async function fetchContents(client: AdminClient): Promise<Contents> {
  const users = await fetchRecords<NamedUser>(client, 'users', directoryOps.exportUsers)
  const roles = await fetchRecords<RoleView>(client, 'roles')
  return { users, roles: roles.map(({ name, acl }) => ({ name, acl })) }
}

/** Returns the active tenants, or undefined if the node does not enforce tenants. */
async function fetchTenants(client: AdminClient): Promise<Map<string, TenantView> | undefined> {
  if (!(await client.call(directoryOps.show)).tenants) return undefined
  const tenants = await fetchRecords<TenantView>(client, 'tenants')
  return new Map(tenants.filter(({ deleting }) => !deleting).map(tenant => [tenant.name, tenant]))
}

function planWrites(records: ImportedRecords, existing: Contents, overwrite: boolean): Contents {
  const skipped = new Set(overwrite ? [] : existing.users.map(({ name }) => name))
  const users = Array.from(records.users, ([name, user]) => ({ name, ...user }))
  const roles = Array.from(records.roles, ([name, role]) => ({ name, ...role })).filter(({ name, acl }) => {
    const current = existing.roles.find(role => role.name === name)
    if (isDeepStrictEqual(current?.acl, acl)) return false
    if (current === undefined || overwrite) return true
    throw new Error(
      `the cluster has a different role ${JSON.stringify(name)}, which may allow more; rename one, or use --overwrite`,
    )
  })
  return { roles, users: users.filter(({ name }) => !skipped.has(name)) }
}

/** The node checks each request too, but a refusal there would leave the import half done. */
function assertFits(existing: Contents, writes: Contents, hasTenants: boolean): void {
  const [usage, added] = [new DirectoryUsage(), new DirectoryUsage()]
  const sizeOf = (record: object): number => jsonBytes(record) + RECORD_OVERHEAD_BYTES
  for (const kind of ['users', 'roles'] as const) {
    const sizes = new Map(existing[kind].map(record => [record.name, sizeOf(record)]))
    for (const [name, size] of sizes) usage.change(kind, tenantOfName(name), 0, size)
    for (const record of writes[kind]) {
      const tenant = hasTenants ? tenantOfName(record.name) : undefined
      added.change(kind, tenant, sizes.get(record.name) ?? 0, sizeOf(record))
    }
  }
  usage.assertRoomFor(added)
}

/** Resolves with the confirmation of the last write, which covers the earlier ones. */
async function write(
  client: AdminClient,
  { roles, users }: Contents,
  overwrite: boolean,
): Promise<Confirmation | undefined> {
  const requests: (() => Promise<Confirmation>)[] = []
  for (const { name, acl } of roles)
    requests.push(() => client.call(recordOps.roles.put, { name: recordName('roles', name), acl }))
  for (const batch of batches(users, directoryLimits.requestRecords, REQUEST_BYTES_MAX))
    requests.push(() => client.call(directoryOps.putUsers, { users: batch as { name: string }[], overwrite }))
  const bar = progressBar('importing')
  let confirmation: Confirmation | undefined
  try {
    for (const [index, request] of requests.entries()) {
      confirmation = await request()
      bar.show((index + 1) / requests.length)
    }
  } catch (error) {
    bar.close()
    say('the import is incomplete; it is safe to repeat the command')
    throw error
  }
  bar.close()
  return confirmation
}
