import { lossOps } from '../../../src/schemas/admin/losses.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { defineCommand, TEXT } from '../../define-command.ts'
import { printResult } from '../../io.ts'
import { renderLosses } from '../../views/losses-view.ts'

export const lossesCommand = defineCommand({
  command: 'losses',
  describe: 'List the messages that were discarded in the last seven days, by receiver and reason',
  builder: yargs =>
    addAdminOptions(yargs)
      .option('client', { ...TEXT, describe: 'only the losses of this client id' })
      .option('queue', { ...TEXT, describe: 'only the losses of this queue or connector' }),
  handler: async argv => {
    const losses = await adminClient(argv).call(lossOps.list, { clientId: argv.client, queue: argv.queue })
    printResult(argv, losses, renderLosses)
  },
})
