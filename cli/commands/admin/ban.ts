import type { Argv } from 'yargs'
import { parseQuantity } from '../../../src/config/quantity.ts'
import type { BanTarget } from '../../../core/ports/operator/bans.ts'
import type { AdminClient } from '../../admin/admin-client.ts'
import { addAdminOptions, adminClient } from '../../admin/admin-options.ts'
import { UsageError } from '../../errors.ts'
import { duration } from '../../../core/time-text.ts'
import { printableName, table } from '../../views/table.ts'
import { defineCommand, TEXT, toggle, type OptionsOf } from '../../define-command.ts'
import { printResult } from '../../io.ts'
import { banOps } from '../../../src/schemas/admin/bans.ts'
import { sessionOps } from '../../../src/schemas/admin/sessions.ts'

export const kickCommand = defineCommand({
  command: 'kick [client]',
  describe: 'Disconnect a client, user or address on all nodes; they can reconnect',
  builder: addTarget,
  handler: async argv => {
    const target = targetOf(argv)
    if (target === undefined) throw new UsageError('specify a client id, --user NAME or --address IP')
    const client = adminClient(argv)
    const isKnown = argv.json || (await mayExist(client, target))
    const answer = await client.call(banOps.kick, target)
    const outcome = isKnown
      ? `${describe(target)} is disconnected`
      : `no client was disconnected: there is no session ${printableName(target.value)}; check the client id`
    printResult(argv, answer, () => outcome)
  },
})

export const banCommand = defineCommand({
  command: 'ban [client]',
  describe: 'Ban a client, user or address from the cluster; without arguments, list the bans',
  builder: yargs =>
    addTarget(yargs)
      .option('for', { ...TEXT, describe: 'duration, such as 90s, 15m, 12h or 7d (default: until lifted)' })
      .option('lift', toggle('lift the ban')),
  handler: async argv => {
    const client = adminClient(argv)
    const target = targetOf(argv)
    if (target === undefined) {
      if (argv.lift || argv.for !== undefined)
        throw new UsageError('specify a client id, --user NAME or --address IP')
      const view = await client.call(banOps.list)
      const rows = view.bans.map(({ by, value, untilMs }) => [
        by,
        printableName(value),
        untilMs === null ? 'until lifted' : `for ${duration(untilMs - Date.now())}`,
      ])
      printResult(argv, view, () => (rows.length === 0 ? 'no bans' : table(rows).join('\n')))
      return
    }
    const seconds = argv.for === undefined ? undefined : secondsOf(argv.for)
    if (argv.lift) {
      const answer = await client.call(banOps.lift, target)
      return printResult(argv, answer, () => `${describe(target)} is no longer banned`)
    }
    const answer = await client.call(banOps.add, { ...target, seconds })
    const period = argv.for === undefined ? '' : ` for ${argv.for}`
    printResult(argv, answer, () => `${describe(target)} is banned${period}`)
  },
})

function addTarget(yargs: Argv) {
  return addAdminOptions(yargs)
    .positional('client', { type: 'string', describe: 'a client id' })
    .option('user', { ...TEXT, describe: 'all clients of that user' })
    .option('address', {
      ...TEXT,
      describe: 'all clients from that IP address or network, such as 10.0.0.0/8',
    })
}

function targetOf(argv: OptionsOf<typeof addTarget>): BanTarget | undefined {
  const targets = (['client', 'user', 'address'] as const).flatMap(by => {
    const value = argv[by]
    return value === undefined ? [] : [{ by, value }]
  })
  if (targets.length > 1) throw new UsageError('a client id, --user and --address are mutually exclusive')
  return targets[0]
}

/** False only if the target is a client id that has no session owner in the coordination store. */
async function mayExist(client: AdminClient, { by, value }: BanTarget): Promise<boolean> {
  if (by !== 'client') return true
  try {
    return (await client.call(sessionOps.show, { clientId: value })).owner !== null
  } catch {
    return true // a failed lookup must not prevent the kick
  }
}

function describe({ by, value }: BanTarget): string {
  return `${by} ${printableName(value)}`
}

function secondsOf(text: string): number {
  const seconds = parseQuantity(text, 'seconds') ?? 0
  if (seconds > 0) return seconds
  throw new UsageError(`--for must be a duration such as 90s, 15m, 12h or 7d, got "${text}"`)
}
