import type { ScenarioFlags } from '../../bench/scenarios/scenario.ts'
import { parseQuantity } from '../../src/config/quantity.ts'
import { wholeNumber } from '../admin/admin-options.ts'
import { say, UsageError } from '../errors.ts'
import { benchFleet } from './bench-fleet.ts'
import { untilInterrupted } from '../process-handlers.ts'
import { defineCommand, TEXT, toggle, withLists } from '../define-command.ts'

/** Default of `--sessions`: one worker's share of a cluster with ten million clients. */
const FLEET_SESSIONS = '125000'

/** The minimum and maximum of each flag that resizes scenarios. */
const SIZE_RANGES = [
  ['nodes', 2, 20],
  ['workers', 1, 16],
  ['sessions', 100, 10_000_000],
  ['devices', 10, 1_000_000],
  ['rate', 1, 1_000_000],
  ['topics', 100, 50_000_000],
] as const

export const benchCommand = defineCommand({
  command: 'bench [scenarios..]',
  describe: 'Benchmark this broker, and compare it with others on the same core',
  builder: yargs =>
    withLists(yargs, ['scenarios'])
      .positional('scenarios', {
        type: 'string',
        array: true,
        describe:
          'scenarios to run (default: all); or fleet, for restart and failover of a full node; or age, for state that grows with time',
      })
      .option('sessions', {
        ...TEXT,
        describe: `offline sessions (default for fleet: ${FLEET_SESSIONS})`,
      })
      .option('nodes', { ...TEXT, describe: 'nodes in the cluster (default for fleet: 3)' })
      .option('workers', {
        ...TEXT,
        describe: 'workers per machine; in worker-soak, it determines the share of one worker',
      })
      .option('devices', { ...TEXT, describe: 'connected devices; in age, sleeping devices (default: 120)' })
      .option('rate', {
        ...TEXT,
        describe: 'messages per second in the fixed-rate phase; in live-fleet-paced, reconnects per second',
      })
      .option('topics', { ...TEXT, describe: 'topics with a retained message' })
      .option('mload', {
        ...TEXT,
        describe: 'compiled bench/devices/mload.c, a load generator that needs less CPU',
      })
      .option('events', {
        ...TEXT,
        describe:
          'fleet only: a list of restart, crash, death, to-etcd and to-gossip (default: the first three)',
      })
      .option('duration', { ...TEXT, describe: 'age only: length of the run, such as 7d (default: 1h)' })
      .option('svg', { ...TEXT, describe: 'age only: file for a small plot' })
      .option('list', toggle('list the scenarios, with their default sizes and the flags that they take'))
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
  handler: async ({ scenarios = [], list, events, mload, duration, svg, ...argv }) => {
    const { json, html } = argv
    const table = json === '-' ? console.error : console.log
    const output = { table, progress: say, json: (text: string) => process.stdout.write(text) }
    if (scenarios.includes('age')) {
      const others = [argv.sessions, argv.nodes, argv.rate, argv.topics, argv.workers, mload, events]
      if (scenarios.length > 1 || list || others.some(flag => flag !== undefined))
        throw new UsageError(
          'bench age runs alone, and takes only --duration, --devices, --json, --html and --svg',
        )
      const { planAge, executeAge } = await import('../../bench/age/age-command.ts')
      const devices = wholeNumber('devices', argv.devices ?? '120', 10, 10_000)
      const plan = planAge(duration ?? '1h', devices, { json, html, svg })
      if ('mistake' in plan) throw new UsageError(plan.mistake)
      process.exitCode = (await executeAge(plan, output, untilInterrupted(new Error('stopped')))) ? 0 : 1
      return
    }
    if ((duration ?? svg) !== undefined)
      throw new UsageError('--duration and --svg apply only to grapevine bench age')
    if (scenarios.includes('fleet')) {
      const others = [html, argv.devices, argv.rate, argv.topics, argv.workers, mload]
      if (scenarios.length > 1 || others.some(flag => flag !== undefined))
        throw new UsageError(
          'bench fleet runs alone, and takes only --sessions, --nodes, --events and --json',
        )
      const { outages, parseFleetEvents } = await import('../../bench/fleet/fleet-events.ts')
      const parsed = events === undefined ? outages : parseFleetEvents(events)
      if ('mistake' in parsed) throw new UsageError(parsed.mistake)
      const plan = {
        sessions: wholeNumber('sessions', argv.sessions ?? FLEET_SESSIONS, 100, 10_000_000),
        nodes: wholeNumber('nodes', argv.nodes ?? '3', 3, 20),
        events: parsed,
      }
      process.exitCode = (await benchFleet(plan, json, untilInterrupted(new Error('stopped')))) ? 0 : 1
      return
    }
    if (events !== undefined) throw new UsageError('--events applies only to grapevine bench fleet')
    const flags: Partial<ScenarioFlags> = mload === undefined ? {} : { mload }
    for (const [name, min, max] of SIZE_RANGES) {
      const text = argv[name]
      if (text !== undefined) flags[name] = wholeNumber(name, text, min, max)
    }
    const bench = await import('../../bench/bench-command.ts')
    if (list) {
      console.log(bench.listScenarios())
      return
    }
    const { repeat, against, mqtt } = argv
    const runMs = parseQuantity(argv.seconds, 'milliseconds')
    const seconds = runMs === undefined ? argv.seconds : String(runMs / 1000)
    const command = ['grapevine', ...process.argv.slice(2)].join(' ')
    const plan = bench.planBench({ scenarios, seconds, repeat, against, mqtt, flags, json, html, command })
    if ('mistake' in plan) throw new UsageError(plan.mistake)
    const sound = await bench.executeBench(plan, output, untilInterrupted(new Error('stopped')))
    process.exitCode = sound ? 0 : 1
  },
})
