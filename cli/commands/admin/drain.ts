import { drainOps, type DrainStatusView } from '../../../src/schemas/admin/drain.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient, wholeNumber } from '../../admin/admin-options.ts'
import { clientOf } from '../../admin/member-clients.ts'
import { renderDrain, renderDrainProgress } from '../../views/drain-view.ts'
import { say } from '../../errors.ts'
import { pollWithProgress } from '../../waiting.ts'
import { defineCommand, TEXT, toggle } from '../../define-command.ts'
import { printResult, setExitCode } from '../../io.ts'

const RATE_MAX = 1_000_000
const POLL_INTERVAL_MS = 250
/** How long the command waits while no other node can take sessions. A forced drain first gets time to disconnect all its clients. */
const STALL_TIMEOUT_MS = 5000

export const drainCommand = defineCommand({
  command: 'drain [node]',
  describe: 'Migrate the clients and sessions of a node to the other nodes, so that it can be stopped',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('node', { type: 'string', describe: 'node to drain (default: the one at --admin)' })
      .option('rate', { ...TEXT, default: '100', describe: 'maximum clients to disconnect per second' })
      .option(
        'force',
        toggle('drain even if no other node is ready; sessions then stay on the disk of this node'),
      )
      .option('cancel', toggle('cancel the drain, so that the node accepts clients again')),
  handler: async argv => {
    const ratePerSecond = wholeNumber('rate', argv.rate, 1, RATE_MAX)
    const any = adminClient(argv)
    const client = argv.node === undefined ? any : await clientOf(any, argv.node)
    const status = argv.cancel
      ? await client.call(drainOps.cancel)
      : await drain(client, ratePerSecond, argv.force)
    printResult(argv, status, renderDrain)
    if (argv.cancel && status.unresponsive !== undefined) setExitCode(1)
  },
})

/**
 * Starts the drain and polls until it ends. Returns early on Ctrl-C, or after waiting `STALL_TIMEOUT_MS` for a node that can take
 * sessions; the drain then continues.
 */
async function drain(client: AdminClient, ratePerSecond: number, force: boolean): Promise<DrainStatusView> {
  let status = await client.call(drainOps.start, { ratePerSecond, force })
  let movingAtMs = performance.now()
  const isStuck = (): boolean => performance.now() - movingAtMs >= STALL_TIMEOUT_MS
  await pollWithProgress(() => renderDrainProgress(status), {
    intervalMs: POLL_INTERVAL_MS,
    isDone: () => status.state !== 'draining' || isStuck(),
    poll: async () => {
      status = await client.call(drainOps.show)
      if (status.targets.length > 0 || (force && status.connections > 0)) movingAtMs = performance.now()
    },
  })
  if (status.state === 'draining') {
    if (isStuck()) say(`no other node is ready to take the sessions of ${status.nodeId}`)
    say(
      `${status.nodeId} keeps draining in the background; run this command again to follow it, or add --cancel to cancel it`,
    )
    setExitCode(1)
  } else if (status.state === 'idle') {
    say(`the drain of ${status.nodeId} was cancelled`)
    setExitCode(1)
  }
  return status
}
