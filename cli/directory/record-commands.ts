import type { Argv } from 'yargs'
import { adminClient, type AdminArguments } from '../admin/admin-options.ts'
import { printResult } from '../io.ts'
import { printableName } from '../views/table.ts'
import { fetchRecords, recordName, writeRecord } from './record-requests.ts'
import { recordOps, type EditableKind } from '../../src/schemas/admin/directory.ts'

export function withName(yargs: Argv<AdminArguments>): Argv<AdminArguments & { name: string }> {
  return yargs.positional('name', { type: 'string', demandOption: true })
}

/** Adds the subcommands that every kind of directory record has: `list`, which is the default, `show` and `delete`. */
export function addRecordCommands<View>(
  yargs: Argv<AdminArguments>,
  kind: EditableKind,
  renderAll: (views: readonly View[]) => string,
  renderOne: (view: View) => string,
): Argv<AdminArguments> {
  const noun = kind.slice(0, -1)
  const force = {
    type: 'boolean',
    describe: `delete the ${noun} although other objects refer to it`,
  } as const
  const deleteOptions = (options: Argv<AdminArguments>): ReturnType<typeof withName> =>
    withName(kind === 'roles' ? options : options.option('force', force))
  return yargs
    .command(
      ['list', '$0'],
      `List the ${kind}`,
      options => options,
      async argv => {
        const views = await fetchRecords<View>(adminClient(argv), kind)
        printResult(argv, { [kind]: views }, () => renderAll(views))
      },
    )
    .command('show <name>', `Show a ${noun}`, withName, async argv => {
      const view = await adminClient(argv).call(recordOps[kind].show, { name: recordName(kind, argv.name) })
      printResult(argv, view as View, renderOne)
    })
    .command('delete <name>', `Delete a ${noun}`, deleteOptions, async argv => {
      const input = { name: recordName(kind, argv.name), force: argv['force'] === true || undefined }
      const written = await writeRecord(argv, recordOps[kind].delete, input)
      printResult(argv, written, () => `deleted ${noun} ${printableName(argv.name)}`)
    })
}
