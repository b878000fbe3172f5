import { fetchLeader } from '../../admin/admin-requests.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { renderLeader } from '../../views/leader-view.ts'
import { printResult } from '../../print-result.ts'
import { defineCommand } from '../../define-command.ts'

export const leaderCommand = defineCommand({
  command: 'leader',
  describe: 'Show the current and previous leaders of the cluster',
  builder: yargs => addAdminOptions(yargs),
  handler: async argv => {
    const leader = await fetchLeader(adminClient(argv))
    printResult(argv, leader, renderLeader)
  },
})
