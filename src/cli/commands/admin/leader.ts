import type { CommandModule } from 'yargs'
import { fetchLeader } from '../../admin/admin-requests.ts'
import { addAdminOptions, adminClient, type AdminArguments } from '../../admin/admin-options.ts'
import { renderLeader } from '../../views/leader-view.ts'
import { printResult } from '../../print-result.ts'

export const leaderCommand: CommandModule<object, AdminArguments> = {
  command: 'leader',
  describe: 'Show the current and previous leaders of the cluster',
  builder: yargs => addAdminOptions(yargs),
  handler: async argv => {
    const leader = await fetchLeader(adminClient(argv))
    printResult(argv, leader, renderLeader)
  },
}
