import { parse } from 'yaml'
import type { Argv, CommandModule } from 'yargs'
import { decodeText } from '../../../core/decode-text.ts'
import { errorMessage } from '../../../core/errors.ts'
import { KEY_FILE_BYTES_MAX, readLimitedFile } from '../../../src/auth/auth-file.ts'
import { roleRecordFault } from '../../../src/auth/directory/record-faults.ts'
import { addAdminOptions, type AdminArguments } from '../../admin/admin-options.ts'
import { LIST, TEXT, withLists, type OptionsOf } from '../../define-command.ts'
import { addRecordCommands, withName } from '../../directory/record-commands.ts'
import { recordName, writeRecord } from '../../directory/record-requests.ts'
import { UsageError } from '../../errors.ts'
import { printResult } from '../../io.ts'
import { renderRole, renderRoles } from '../../views/directory-view.ts'
import { printableName } from '../../views/table.ts'
import { recordOps } from '../../../src/schemas/admin/directory.ts'

/** Denials come first, because the first matching rule decides. */
const RULE_FLAGS = ['deny-publish', 'deny-subscribe', 'allow-publish', 'allow-subscribe'] as const

type SetArguments = OptionsOf<typeof addRuleOptions>

export const rolesCommand: CommandModule<object, AdminArguments> = {
  command: 'roles',
  describe: "Roles, the ACLs of the cluster's users: list, show, set or delete",
  builder: yargs =>
    addRecordCommands(addAdminOptions(yargs), 'roles', renderRoles, renderRole).command(
      'set <name>',
      'Create a role, or replace its rules',
      addRuleOptions,
      setRole,
    ),
  handler: () => undefined,
}

function addRuleOptions(yargs: Argv<AdminArguments>) {
  return withLists(withName(yargs), RULE_FLAGS)
    .option('allow-publish', { ...LIST, describe: 'topic filter; may contain ${username} and ${clientid}' })
    .option('allow-subscribe', { ...LIST, describe: 'topic filter whose messages the role may receive' })
    .option('deny-publish', { ...LIST, describe: 'topic filter; overrides every allow rule' })
    .option('deny-subscribe', { ...LIST, describe: 'topic filter; overrides every allow rule' })
    .option('file', {
      ...TEXT,
      conflicts: RULE_FLAGS,
      describe: 'JSON or YAML file with a list of ACL rules',
    })
}

async function setRole(argv: SetArguments): Promise<void> {
  const body = { acl: argv.file === undefined ? rulesOf(argv) : await readRules(argv.file) }
  const fault = roleRecordFault(body)
  if (fault !== undefined) throw new UsageError(fault)
  const written = await writeRecord(argv, recordOps.roles.put, {
    name: recordName('roles', argv.name),
    ...body,
  })
  printResult(argv, written, () => `set role ${printableName(argv.name)}`)
}

function rulesOf(argv: SetArguments): object[] {
  const rules = RULE_FLAGS.flatMap(flag => {
    const [permission, action] = flag.split('-')
    return (argv[flag] ?? []).map(topic => ({ permission, action, topic }))
  })
  if (rules.length > 0) return rules
  throw new UsageError('give the rules with flags such as --allow-publish, or with --file')
}

/** Accepts a list of rules, or an object with `acl`, such as the output of `roles show --json`. */
async function readRules(file: string): Promise<unknown> {
  try {
    const parsed: unknown = parse(decodeText(await readLimitedFile(file, KEY_FILE_BYTES_MAX)))
    return typeof parsed === 'object' && parsed !== null && 'acl' in parsed ? parsed.acl : parsed
  } catch (error) {
    throw new UsageError(`cannot read ${file}: ${errorMessage(error)}`)
  }
}
