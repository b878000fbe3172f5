import { errorMessage } from '../../../core/errors.ts'
import { counted } from '../../../core/plural.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { reloadAll, reloadFiles } from '../../admin/admin-requests.ts'
import { say } from '../../errors.ts'
import { defineCommand } from '../../define-command.ts'
import { print, setExitCode } from '../../io.ts'

export const reloadCommand = defineCommand({
  command: 'reload',
  describe:
    'Reload the limits, log level, users, ACLs and certificates of a node; only clients that lose access are disconnected',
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
    if (argv.json) print(JSON.stringify(argv.all ? done : done[0], null, 2))
    else {
      for (const { nodeId, disconnected, applied = [], needsRestart = [] } of done) {
        print(
          `${nodeId} reloaded its users, ACLs and certificates; ${counted(disconnected, 'client')} lost access and ${disconnected === 1 ? 'was' : 'were'} disconnected`,
        )
        if (applied.length > 0) print(`${nodeId} applied ${applied.join(', ')}`)
        if (needsRestart.length > 0) print(`${nodeId} needs a restart for ${needsRestart.join(', ')}`)
      }
      const without = done.filter(({ applied }) => applied === undefined).map(({ nodeId }) => nodeId)
      if (without.length > 0)
        say(
          `the configuration file is not reloaded on ${without.join(', ')}: there is none, or the node runs an older version`,
        )
    }
    for (const worker of done.flatMap(({ silent = [] }) => silent)) {
      say(`${worker} did not confirm the reload; check its log, and run the command again`)
      setExitCode(1)
    }
    for (const answer of answers) {
      if (answer.status === 'fulfilled') continue
      say(errorMessage(answer.reason))
      setExitCode(1)
    }
  },
})
