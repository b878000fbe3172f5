import type { Argv, CommandModule } from 'yargs'
import type { TenantQuotas } from '../../../core/ports/tenants.ts'
import { directoryOps, recordOps, type TenantView } from '../../../src/schemas/admin/directory.ts'
import { addAdminOptions, adminClient, type AdminArguments } from '../../admin/admin-options.ts'
import type { OptionsOf } from '../../define-command.ts'
import { addRecordCommands, withName } from '../../directory/record-commands.ts'
import { fetchRecords, recordName, writeRecord } from '../../directory/record-requests.ts'
import { UsageError } from '../../errors.ts'
import { printResult } from '../../io.ts'
import { itemDetails, itemTable, printableName, type Columns } from '../../views/table.ts'

type NamedArguments = AdminArguments & { readonly name: string }

const COLUMNS: Columns<TenantView> = {
  TENANT: ({ name }) => name,
  STATE: ({ deleting }) => (deleting ? 'deleting' : 'active'),
  SESSIONS: ({ sessions, sessionsMax }) => usage(sessions, sessionsMax),
  RETAINED: ({ retained, retainedMax }) => usage(retained, retainedMax),
  'USERS MAX': ({ usersMax }) => usersMax || '-',
  'PUBLISHES/S': ({ publishesPerSecond }) => publishesPerSecond || '-',
  TOKENS: ({ tokens }) => tokens.map(({ name, role }) => `${name} (${role})`).join(', ') || '-',
}

const quota = (what: string) =>
  ({ type: 'number', requiresArg: true, describe: `${what}; 0 removes the quota` }) as const

export const tenantsCommand: CommandModule<object, AdminArguments> = {
  command: 'tenants',
  describe: 'Tenants, which have their own topics, client ids and users: list, show, set, token or delete',
  builder: yargs =>
    addRecordCommands(addAdminOptions(yargs), 'tenants', renderTenants, renderTenant)
      .command(
        'set <name>',
        'Create a tenant, or change the given quotas',
        options =>
          withName(options)
            .option('sessions-max', quota('connected and offline sessions'))
            .option('users-max', quota('users in the directory'))
            .option('retained-max', quota('retained messages'))
            .option('publishes-per-second', quota('publish rate of each client')),
        argv =>
          setTenant(argv, {
            sessionsMax: argv['sessions-max'],
            usersMax: argv['users-max'],
            retainedMax: argv['retained-max'],
            publishesPerSecond: argv['publishes-per-second'],
          }),
      )
      .command(
        'token <tenant> <name>',
        'Create or replace an admin token that is limited to a tenant, and print it once',
        addTokenOptions,
        writeToken,
      ),
  handler: () => undefined,
}

async function setTenant(argv: NamedArguments, body: TenantQuotas): Promise<void> {
  if (Object.values(body).some(value => value !== undefined && !(Number.isInteger(value) && value >= 0)))
    throw new UsageError('a quota must be a whole number, 0 or more')
  const client = adminClient(argv)
  const exists = (await fetchRecords<TenantView>(client, 'tenants')).some(({ name }) => name === argv.name)
  const { put, patch } = recordOps.tenants
  const written = await writeRecord(argv, exists ? patch : put, {
    name: recordName('tenants', argv.name),
    ...body,
  })
  printResult(argv, written, () => `set tenant ${printableName(argv.name)}`)
}

function addTokenOptions(yargs: Argv<AdminArguments>) {
  return withName(yargs)
    .positional('tenant', { type: 'string', demandOption: true })
    .option('viewer', { type: 'boolean', describe: 'make the token read-only' })
    .option('delete', { type: 'boolean', conflicts: 'viewer', describe: 'revoke the token' })
}

async function writeToken(argv: OptionsOf<typeof addTokenOptions>): Promise<void> {
  const input = { tenant: recordName('tenants', argv.tenant), name: argv.name }
  const role = argv.viewer === true ? 'viewer' : 'operator'
  const { name, token } = await (argv.delete === true
    ? writeRecord(argv, directoryOps.deleteToken, input)
    : writeRecord(argv, directoryOps.putToken, { ...input, role }))
  printResult(argv, { name, token }, () => token ?? `deleted token ${printableName(name)}`)
}

function renderTenants(tenants: readonly TenantView[]): string {
  if (tenants.length === 0) return 'no tenants; create one with grapevine tenants set'
  return itemTable(tenants, COLUMNS).join('\n')
}

function renderTenant(tenant: TenantView): string {
  return itemDetails(tenant, COLUMNS).join('\n')
}

function usage(count: number, max: number): string {
  return max === 0 ? `${count}` : `${count} of ${max}`
}
