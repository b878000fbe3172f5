import type { CommandModule } from 'yargs'
import { addAdminOptions, adminClient, type AdminArguments } from '../../admin/admin-options.ts'
import { fetchStatus } from '../../admin/admin-requests.ts'
import { renderStatus } from '../../views/status-view.ts'
import { printResult } from '../../print-result.ts'

export const statusCommand: CommandModule<object, AdminArguments> = {
  command: 'status',
  describe: 'Show an overview of the cluster',
  builder: yargs => addAdminOptions(yargs),
  handler: async argv => {
    const status = await fetchStatus(adminClient(argv))
    printResult(argv, status, renderStatus)
  },
}
