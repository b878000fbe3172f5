import { statusOps } from '../../../src/schemas/admin/status.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { defineCommand } from '../../define-command.ts'
import { printResult } from '../../io.ts'

export const dashboardCommand = defineCommand({
  command: 'dashboard',
  describe: 'Print a link that signs you in to the dashboard',
  builder: yargs => addAdminOptions(yargs),
  handler: async argv => {
    const client = adminClient(argv)
    await client.call(statusOps.whoami)
    const { url, token } = client.login
    const link = new URL('/', url)
    // A browser does not send the fragment, so the token appears in no proxy's log.
    if (token !== undefined) link.hash = `token=${encodeURIComponent(token)}`
    printResult(argv, { url: link.href }, view => view.url)
  },
})
