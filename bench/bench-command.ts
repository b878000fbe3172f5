import { existsSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { ProtocolVersion } from './load/mqtt-packets.ts'
import { aedes } from './peers/aedes.ts'
import type { BrokerPeer } from './peers/broker-peer.ts'
import { etcd } from './peers/etcd.ts'
import { flashmq } from './peers/flashmq.ts'
import { grapevine } from './peers/grapevine.ts'
import { mosquitto } from './peers/mosquitto.ts'
import { nats } from './peers/nats.ts'
import { relay } from './peers/relay.ts'
import { htmlReport } from './report/html-report.ts'
import { scenarioText, summaryText } from './report/text-report.ts'
import { runBench } from './run-bench.ts'
import { allScenarios } from './scenarios/all-scenarios.ts'
import type { Scenario, ScenarioFlags } from './scenarios/scenario.ts'

const knownPeers: readonly BrokerPeer[] = [mosquitto, aedes, nats, flashmq]

/** The unparsed arguments of `grapevine bench`. */
export interface BenchArguments {
  /** Scenario ids or group names; an empty list selects all scenarios. */
  scenarios: readonly string[]
  seconds: string
  repeat: string
  /** Comma-separated names of the brokers to compare against, or `none`. */
  against: string
  mqtt: string
  /** Contains only the flags that were given. */
  flags: Partial<ScenarioFlags>
  /** File for the JSON report, or `-` to print only the JSON on standard output. */
  json: string | undefined
  html: string | undefined
  command: string
}

/** The validated arguments of `grapevine bench`. */
export interface BenchPlan {
  scenarios: readonly Scenario[]
  peers: readonly BrokerPeer[]
  seconds: number
  repeat: number
  version: ProtocolVersion
  json: string | undefined
  html: string | undefined
  command: string
}

/** Validates the arguments. Returns the plan, or a one-line error. */
export function planBench(args: BenchArguments): BenchPlan | { mistake: string } {
  const isNamed = ({ id, group }: Scenario, name: string): boolean => id === name || group === name
  const selected = allScenarios.filter(
    scenario => args.scenarios.length === 0 || args.scenarios.some(name => isNamed(scenario, name)),
  )
  const unknown = args.scenarios.find(name => !allScenarios.some(scenario => isNamed(scenario, name)))
  if (unknown !== undefined)
    return { mistake: `there is no scenario ${unknown}; grapevine bench --list shows them` }
  for (const flag of Object.keys(args.flags)) {
    if (!selected.some(({ flags }) => flags?.names.includes(flag)))
      return {
        mistake: `--${flag} applies to none of the selected scenarios; grapevine bench --list shows their flags`,
      }
  }
  const scenarios = selected.map(scenario => scenario.flags?.apply(args.flags) ?? scenario)
  const names = args.against === 'none' ? [] : args.against.split(',').map(name => name.trim())
  const stranger = names.find(name => !knownPeers.some(peer => peer.name === name))
  if (stranger !== undefined) {
    const known = knownPeers.map(({ name }) => name).join(', ')
    return { mistake: `--against ${stranger}: the bench can run ${known}, or none` }
  }
  const seconds = Number(args.seconds)
  if (!(seconds >= 0.1 && seconds <= 3600)) return { mistake: '--seconds must be a number from 0.1 to 3600' }
  const repeat = Number(args.repeat)
  if (!Number.isInteger(repeat) || repeat < 1 || repeat > 100) {
    return { mistake: '--repeat must be a whole number from 1 to 100' }
  }
  const version = args.mqtt === '3.1.1' ? 4 : args.mqtt === '5.0' ? 5 : undefined
  if (version === undefined) return { mistake: '--mqtt must be 3.1.1 or 5.0' }
  if (version === 5 && scenarios.every(({ group }) => group === 'live-fleets'))
    return { mistake: 'the live-fleet scenarios support only MQTT 3.1.1' }
  const { mload } = args.flags
  if (mload !== undefined && version === 5) return { mistake: '--mload supports only MQTT 3.1.1' }
  if (mload !== undefined && !existsSync(mload))
    return { mistake: `--mload ${mload}: no such file; compile bench/devices/mload.c first` }
  const peers = knownPeers.filter(({ name }) => names.includes(name))
  const { json, html, command } = args
  for (const [flag, file] of Object.entries({ json, html }))
    if (file !== undefined && !existsSync(dirname(file)))
      return { mistake: `--${flag} ${file}: no such directory` }
  return { scenarios, peers, seconds, repeat, version, json, html, command }
}

/** Formats the scenarios with their descriptions and flags for `--list`. */
export function listScenarios(): string {
  const width = Math.max(...allScenarios.map(({ id }) => id.length))
  const line = ({ id, description, flags }: Scenario) =>
    [id.padEnd(width), description, ...(flags?.names.map(name => `[--${name}]`) ?? [])].join('  ')
  return allScenarios.map(line).join('\n')
}

/** The command's outputs. Progress is separate from the tables, so that the tables can be piped. */
export interface BenchOutput {
  table: (text: string) => void
  progress: (line: string) => void
  json: (text: string) => void
}

/**
 * Runs the plan and writes the requested reports. Returns false if Grapevine did not start or a run failed. A missed
 * budget, or a failed run in another broker's result row, is reported but does not fail the command.
 */
export async function executeBench(
  plan: BenchPlan,
  output: BenchOutput,
  signal: AbortSignal,
): Promise<boolean> {
  const { json, html, ...options } = plan
  const report = await runBench({
    ...options,
    subject: grapevine,
    reference: relay,
    coordination: etcd,
    signal,
    onProgress: output.progress,
    onScenario: scenario => {
      output.table(`\n${scenarioText(scenario)}`)
    },
  })
  output.table(`\n${summaryText(report)}`)
  const document = `${JSON.stringify(report, null, 2)}\n`
  if (json === '-') output.json(document)
  else if (json !== undefined) writeFileSync(json, document)
  if (html !== undefined) writeFileSync(html, htmlReport(report))
  const subjects = report.brokers.filter(({ role }) => role === 'subject')
  const results = report.scenarios.flatMap(scenario => scenario.results).filter(({ role }) => role !== 'peer')
  return (
    subjects.every(({ missing }) => missing === undefined) &&
    results.every(({ status }) => status !== 'failed')
  )
}
