import type { Argv } from 'yargs'
import type { RecordKind } from '../../core/ports/directory.ts'
import { adminClient, type AdminArguments } from '../admin/admin-options.ts'
import { printResult } from '../print-result.ts'
import { printableName } from '../views/table.ts'
import { fetchRecords, recordPath, writeRecord } from './record-requests.ts'

export function withName(yargs: Argv<AdminArguments>): Argv<AdminArguments & { name: string }> {
  return yargs.positional('name', { type: 'string', demandOption: true })
}

/** Adds the subcommands that every kind of directory record has: `list`, which is the default, `show` and `delete`. */
export function addRecordCommands<View>(
  yargs: Argv<AdminArguments>,
  kind: RecordKind,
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
      const path = recordPath(kind, argv.name)
      printResult(argv, await adminClient(argv).ask<View>({ path, mark: 'revision' }), renderOne)
    })
    .command('delete <name>', `Delete a ${noun}`, deleteOptions, async argv => {
      const query = argv['force'] === true ? '?force=true' : ''
      const written = await writeRecord(argv, 'DELETE', recordPath(kind, argv.name) + query)
      printResult(argv, written, () => `deleted ${noun} ${printableName(argv.name)}`)
    })
}
