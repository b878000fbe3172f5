import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { renderLeader } from '../../views/leader-view.ts'
import { printResult } from '../../io.ts'
import { defineCommand } from '../../define-command.ts'
import { clusterOps } from '../../../src/schemas/admin/cluster.ts'

export const leaderCommand = defineCommand({
  command: 'leader',
  describe: 'Show the current and previous leaders of the cluster',
  builder: yargs => addAdminOptions(yargs),
  handler: async argv => {
    const leader = await adminClient(argv).call(clusterOps.leader)
    printResult(argv, leader, renderLeader)
  },
})
