import type { CommandModule } from 'yargs'
import { errorMessage } from '../../../../core/errors.ts'
import { counted } from '../../../../core/plural.ts'
import { addAdminOptions, adminClient, type AdminArguments } from '../../admin/admin-options.ts'
import { reloadAll, reloadFiles } from '../../admin/admin-requests.ts'
import { say } from '../../errors.ts'

interface ReloadArguments extends AdminArguments {
  readonly all: boolean
}

export const reloadCommand: CommandModule<object, ReloadArguments> = {
  command: 'reload',
  describe:
    'Reload the users, ACLs and certificates of a node; only clients that lose access are disconnected',
  builder: yargs =>
    addAdminOptions(yargs).option('all', {
      type: 'boolean',
      default: false,
      describe: 'reload on every node; each reads its own files',
    }),
  handler: async argv => {
    const asked = adminClient(argv)
    const answers = await (argv.all ? reloadAll(asked) : Promise.allSettled([reloadFiles(asked)]))
    const done = answers.flatMap(answer => (answer.status === 'fulfilled' ? [answer.value] : []))
    if (argv.json) console.log(JSON.stringify(argv.all ? done : done[0], null, 2))
    else {
      for (const { nodeId, disconnected } of done)
        console.log(
          `${nodeId} reloaded its users, ACLs and certificates; ${counted(disconnected, 'client')} lost access and ${disconnected === 1 ? 'was' : 'were'} disconnected`,
        )
      if (done.length > 0) say('the configuration file is not reloaded; changes to it need a restart')
    }
    for (const worker of done.flatMap(({ silent = [] }) => silent)) {
      say(`${worker} did not confirm the reload; check its log, and run the command again`)
      process.exitCode = 1
    }
    for (const answer of answers) {
      if (answer.status === 'fulfilled') continue
      say(errorMessage(answer.reason))
      process.exitCode = 1
    }
  },
}
