import { parseQuantity } from '../../src/config/quantity.ts'
import { wholeNumber } from '../admin/admin-options.ts'
import { say, UsageError } from '../errors.ts'
import { benchFleet } from './bench-fleet.ts'
import { untilInterrupted } from '../process-handlers.ts'
import { TEXT } from '../common-options.ts'
import { defineCommand } from '../define-command.ts'
import { withLists } from '../list-options.ts'

/** Default of `--sessions`: one worker's share of a cluster with ten million clients. */
const FLEET_SESSIONS = '125000'

export const benchCommand = defineCommand({
  command: 'bench [scenarios..]',
  describe: 'Benchmark this broker, and compare it with others on the same core',
  builder: yargs =>
    withLists(yargs, ['scenarios'])
      .positional('scenarios', {
        type: 'string',
        array: true,
        describe: 'scenarios to run (default: all), or fleet to measure restart and failover of a full node',
      })
      .option('sessions', {
        ...TEXT,
        describe: `fleet only: offline sessions on the node (default: ${FLEET_SESSIONS})`,
      })
      .option('nodes', { ...TEXT, describe: 'fleet only: nodes in the cluster (default: 3)' })
      .option('events', {
        ...TEXT,
        describe:
          'fleet only: a list of restart, crash, death, to-etcd and to-gossip (default: the first three)',
      })
      .option('list', { type: 'boolean', default: false, describe: 'list the scenarios' })
      .option('seconds', { ...TEXT, default: '3', describe: 'measured time of one run' })
      .option('repeat', {
        ...TEXT,
        default: '3',
        describe: 'number of runs; medians are shown',
      })
      .option('against', {
        ...TEXT,
        default: 'mosquitto,aedes',
        describe: 'brokers to compare with in the same run (mosquitto, aedes, nats, flashmq), or none',
      })
      .option('mqtt', { ...TEXT, default: '3.1.1', describe: 'version: 3.1.1 or 5.0' })
      .option('json', { ...TEXT, describe: 'file for the results as JSON, - for stdout' })
      .option('html', { ...TEXT, describe: 'file for a report with charts' }),
  handler: async ({ scenarios = [], list, sessions, nodes, events, ...argv }) => {
    if (scenarios.includes('fleet')) {
      if (scenarios.length > 1 || argv.html !== undefined)
        throw new UsageError(
          'bench fleet runs alone, and takes only --sessions, --nodes, --events and --json',
        )
      const { outages, parseFleetEvents } = await import('../../bench/fleet/fleet-events.ts')
      const parsed = events === undefined ? outages : parseFleetEvents(events)
      if ('mistake' in parsed) throw new UsageError(parsed.mistake)
      const plan = {
        sessions: wholeNumber('sessions', sessions ?? FLEET_SESSIONS, 100, 10_000_000),
        nodes: wholeNumber('nodes', nodes ?? '3', 3, 20),
        events: parsed,
      }
      process.exitCode = (await benchFleet(plan, argv.json, untilInterrupted(new Error('stopped')))) ? 0 : 1
      return
    }
    for (const [flag, value] of Object.entries({ sessions, nodes, events }))
      if (value !== undefined) throw new UsageError(`--${flag} applies only to grapevine bench fleet`)
    const bench = await import('../../bench/bench-command.ts')
    if (list) {
      console.log(bench.listScenarios())
      return
    }
    const { repeat, against, mqtt, json, html } = argv
    const runMs = parseQuantity(argv.seconds, 'milliseconds')
    const seconds = runMs === undefined ? argv.seconds : String(runMs / 1000)
    const command = ['grapevine', ...process.argv.slice(2)].join(' ')
    const plan = bench.planBench({ scenarios, seconds, repeat, against, mqtt, json, html, command })
    if ('mistake' in plan) throw new UsageError(plan.mistake)
    const table = json === '-' ? console.error : console.log
    const sound = await bench.executeBench(
      plan,
      { table, progress: say, json: text => process.stdout.write(text) },
      untilInterrupted(new Error('stopped')),
    )
    process.exitCode = sound ? 0 : 1
  },
})
