import type { Argv, CommandModule } from 'yargs'
import { addAdminOptions, adminClient, type AdminArguments } from '../../admin/admin-options.ts'
import { addImportOptions, exportUsers, importUsers } from '../../directory/import-export.ts'
import { LIST, withLists, type OptionsOf } from '../../define-command.ts'
import { addRecordCommands, withName } from '../../directory/record-commands.ts'
import { recordName, writeRecord } from '../../directory/record-requests.ts'
import { say, UsageError } from '../../errors.ts'
import { printResult, setExitCode } from '../../io.ts'
import { readPassword } from '../../read-password.ts'
import { renderUser, renderUsers } from '../../views/directory-view.ts'
import { printableName } from '../../views/table.ts'
import { directoryOps, recordOps } from '../../../src/schemas/admin/directory.ts'

type UserArguments = OptionsOf<typeof addUserOptions> & { readonly enable?: boolean | undefined }

export const usersCommand: CommandModule<object, AdminArguments> = {
  command: 'users',
  describe: "The cluster's users: list, show, add, update, delete, import, export or refresh",
  builder: yargs =>
    addRecordCommands(addAdminOptions(yargs), 'users', renderUsers, renderUser)
      .command(
        'add <name>',
        'Add a user',
        options =>
          addUserOptions(options, 'read a password (default); --no-password for a certificate or JWT user'),
        argv => writeUser({ ...argv, password: argv.password ?? argv.generate !== true }, true),
      )
      .command(
        'update <name>',
        'Change the given settings of a user',
        options =>
          addUserOptions(options, 'read a new password').option('enable', {
            type: 'boolean',
            conflicts: 'disable',
            describe: 'let a disabled user log in again',
          }),
        argv => writeUser(argv, false),
      )
      .command('refresh <name>', 'Make all nodes reread a user from PostgreSQL', withName, refreshUser)
      .command(
        'import <file>',
        'Import users with their password hashes, and roles',
        addImportOptions,
        importUsers,
      )
      .command(
        'export',
        'Print all users with their password hashes, and all roles',
        options => options,
        exportUsers,
      ),
  handler: () => undefined,
}

function addUserOptions(yargs: Argv<AdminArguments>, password: string) {
  return withLists(withName(yargs), ['role', 'client-id'])
    .option('role', { ...LIST, describe: "a role of the user; repeat it for several, or give '' for none" })
    .option('client-id', {
      ...LIST,
      describe:
        "an allowed client id, with ${username} and a final *; repeat it for several, or give '' for any",
    })
    .option('superuser', { type: 'boolean', describe: 'bypass all ACLs' })
    .option('password', { type: 'boolean', describe: password })
    .option('generate', {
      type: 'boolean',
      conflicts: 'password',
      describe: 'use a random secret as the password, and print it once; best for devices',
    })
    .option('disable', { type: 'boolean', describe: "refuse the user's logins, and disconnect its clients" })
    .epilogue('A password is prompted for on a terminal, and otherwise read from standard input.')
}

async function writeUser(argv: UserArguments, isNew: boolean): Promise<void> {
  const { superuser, generate, enable } = argv
  const name = recordName('users', argv.name)
  if (!isNew && argv.password === false)
    throw new UsageError('a password cannot be removed; replace it with --generate')
  const body = {
    roles: argv.role?.filter(role => role !== ''),
    clientIds: argv['client-id']?.filter(id => id !== ''),
    superuser,
    generate,
    disabled: enable === undefined ? argv.disable : !enable,
    password: argv.password === true ? await readPassword(printableName(name)) : undefined,
    revision: isNew ? 0 : undefined,
  }
  if (Object.values(body).every(value => value === undefined))
    throw new UsageError('specify a change, such as --disable or --role NAME')
  const written = await writeRecord(argv, recordOps.users[isNew ? 'put' : 'patch'], { name, ...body })
  const outcome = `${isNew ? 'added' : 'updated'} user ${printableName(name)}`
  // A secret is the only text on stdout, so that a script can capture it.
  if (written.secret !== undefined && !argv.json) say(`${outcome}; its secret is not shown again`)
  printResult(argv, written, () => written.secret ?? outcome)
}

async function refreshUser(argv: AdminArguments & { readonly name: string }): Promise<void> {
  const name = recordName('users', argv.name)
  const confirmation = await adminClient(argv).call(directoryOps.refreshUser, { name })
  if (confirmation.pending.length > 0) setExitCode(1)
  printResult(argv, confirmation, ({ pending }) =>
    pending.length === 0
      ? `refreshed user ${printableName(argv.name)}`
      : `the refresh is pending on ${pending.join(', ')}; check PostgreSQL and grapevine nodes, then repeat it`,
  )
}
