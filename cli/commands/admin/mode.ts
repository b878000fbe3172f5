import { modeOps, type ModeAnswerView, type ModeStatusView } from '../../../src/schemas/admin/mode.ts'
import { GrapevineError } from '../../../core/errors.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { say, UsageError } from '../../errors.ts'
import { renderEstimate } from '../../views/mode-estimate-view.ts'
import { renderMode, renderModeProgress, renderPastSwitch } from '../../views/mode-view.ts'
import { pollWithProgress } from '../../waiting.ts'
import { print, printResult, setExitCode } from '../../io.ts'
import { defineCommand, toggle } from '../../define-command.ts'
import { fetchAdminNodes } from '../../admin/member-clients.ts'

const POLL_INTERVAL_MS = 200

export const modeCommand = defineCommand({
  command: 'mode [action] [to]',
  describe: 'Show or switch how subscription changes propagate (gossip or etcd) in a running cluster',
  builder: yargs =>
    addAdminOptions(yargs)
      .positional('action', { type: 'string', default: 'get', describe: 'get or set' })
      .positional('to', { type: 'string', describe: 'the mode to set: gossip or etcd' })
      .option(
        'dry-run',
        toggle(
          'with set: estimate etcd’s size and write rate, and change nothing; exits with 1 unless they fit',
        ),
      )
      .option('force', toggle('with set etcd: switch even if the dry run’s size limit is exceeded')),
  handler: async argv => {
    const client = adminClient(argv)
    const { action, to } = argv
    if (action === 'get' && to === undefined) {
      if (argv['dry-run']) throw new UsageError('--dry-run needs "mode set gossip" or "mode set etcd"')
      if (argv.force) throw new UsageError('--force needs "mode set etcd"')
      const status = await client.call(modeOps.show)
      printResult(argv, status, renderMode)
    } else if (action === 'set' && (to === 'gossip' || to === 'etcd')) {
      await (argv['dry-run'] ? dryRun(client, to, argv.json) : setMode(client, to, argv))
    } else {
      throw new UsageError('expected "mode get", "mode set gossip" or "mode set etcd"')
    }
  },
})

async function dryRun(client: AdminClient, to: 'gossip' | 'etcd', json: boolean): Promise<void> {
  const estimate = await client.call(modeOps.estimate, { to })
  printResult({ json }, estimate, renderEstimate)
  if (estimate.fits !== true || estimate.refusal !== null) setExitCode(1)
}

async function setMode(
  client: AdminClient,
  to: 'gossip' | 'etcd',
  { json, force }: { json: boolean; force: boolean },
): Promise<void> {
  const others = await othersOf(client)
  const begun = await client.call(modeOps.set, { mode: to, force: force && to === 'etcd' })
  const status = await untilSwitchEnds([client, ...others], begun)
  if (status.switch !== null) {
    say(
      'the switch continues in the background; run this command again to follow it, or check with "mode get"',
    )
    setExitCode(1)
  } else if (begun.change && status.last?.outcome === 'aborted') setExitCode(1)
  if (json) print(JSON.stringify(status, null, 2))
  else if (!begun.change) print(`the mode is already ${to}`)
  else print(status.last === null ? renderMode(status) : renderPastSwitch(status.last))
}

/** Polls any reachable node until the switch ends. Returns early on Ctrl-C; the switch then continues. */
async function untilSwitchEnds(
  clients: readonly AdminClient[],
  { change, epoch }: ModeAnswerView,
): Promise<ModeStatusView> {
  let status = await fetchModeFromAny(clients)
  await pollWithProgress(() => renderModeProgress(status), {
    intervalMs: POLL_INTERVAL_MS,
    isDone: () => !change || (status.switch === null && (status.last?.epoch ?? 0) > epoch),
    poll: async () => {
      status = await fetchModeFromAny(clients)
    },
  })
  return status
}

/** Returns the status from the first reachable node; throws the last error if none is reachable. */
async function fetchModeFromAny(clients: readonly AdminClient[]): Promise<ModeStatusView> {
  let fault: unknown
  for (const client of clients) {
    try {
      return await client.call(modeOps.show)
    } catch (error) {
      if (!(error instanceof GrapevineError) || error.code !== 'ADMIN_UNREACHABLE') throw error
      fault = error
    }
  }
  throw fault
}

/** Returns clients for the other members, as fallbacks in case the node of `client` stops during the switch. */
async function othersOf(client: AdminClient): Promise<AdminClient[]> {
  return (await fetchAdminNodes(client))
    .filter(({ self, adminUrl }) => !self && client.canVisit(adminUrl))
    .map(node => client.at(node.adminUrl))
}
