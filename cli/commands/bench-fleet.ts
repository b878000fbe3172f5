import { writeFileSync } from 'node:fs'
import type { FleetOptions, FleetResult } from '../../bench/fleet/fleet-run.ts'
import { UsageError } from '../errors.ts'
import { progressBar, type ProgressBar } from '../progress-bar.ts'
import { table } from '../views/table.ts'

/** Runs `grapevine bench fleet`. Returns true if nothing was lost. `json` is an output file, or `-` for stdout. */
export async function benchFleet(
  { sessions, nodes, events }: Pick<FleetOptions, 'sessions' | 'nodes' | 'events'>,
  json: string | undefined,
  signal: AbortSignal,
): Promise<boolean> {
  const [{ runFleet }, { etcd }, { describeMachine }] = await Promise.all([
    import('../../bench/fleet/fleet-run.ts'),
    import('../../bench/peers/etcd.ts'),
    import('../../bench/machine.ts'),
  ])
  const found = etcd.check()
  if ('missing' in found) throw new UsageError(`bench fleet needs ${found.missing}`)
  const results: FleetResult[] = []
  let bar: ProgressBar | undefined
  await runFleet({
    sessions,
    nodes,
    events,
    signal,
    onProgress: (event, share) => (bar ??= progressBar(event)).show(share),
    onResult: result => {
      bar?.close()
      bar = undefined
      results.push(result)
    },
  }).finally(() => bar?.close())
  const print = json === '-' ? console.error : console.log
  print(`${sessions} offline sessions with ten subscriptions each, on one of ${nodes} nodes\n`)
  print(table([HEADINGS, ...results.map(rowOf)]).join('\n'))
  const document = `${JSON.stringify({ machine: describeMachine(), sessions, nodes, results }, null, 2)}\n`
  if (json === '-') process.stdout.write(document)
  else if (json !== undefined) writeFileSync(json, document)
  return results.every(({ lost }) => lost === 0)
}

const HEADINGS = ['EVENT', 'DONE OR READY', 'FIRST CLIENT', 'LAST CLIENT', 'LOST', 'BYSTANDER GAP', 'RSS MiB']

function rowOf(result: FleetResult): string[] {
  const { event, seconds, firstClientSeconds, lastClientSeconds, lost, bystanderGapSeconds } = result
  const time = (value: number | undefined): string => (value === undefined ? '-' : `${value.toFixed(1)} s`)
  return [
    result.failedOver === true ? `${event} (failed over)` : event,
    ...[seconds, firstClientSeconds, lastClientSeconds].map(time),
    String(lost),
    time(bystanderGapSeconds),
    result.rssMib
      .slice(0, 3)
      .map(mib => mib || '-')
      .join(' / '),
  ]
}
