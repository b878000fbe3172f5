/** The cost of rules and of the `onPublish` hook. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import type { DeviceSpec } from '../devices/device-spec.ts'
import { adminWrite } from '../peers/admin-write.ts'
import { ownNode } from '../peers/grapevine.ts'
import { medians } from '../report/statistics.ts'
import { pairs } from './flow-scenario.ts'
import { compareNodes } from './interleaved.ts'
import type { Scenario } from './scenario.ts'

/** Turns are short because the speed of a virtual machine varies within seconds. */
const TURN = { warmupMs: 40, measureMs: 100 }
const WARM_UP_PAIRS = 25
const MEASURED_PAIRS = 160
const devices: DeviceSpec = {
  shape: 'pairs',
  devices: 5000,
  qos: 0,
  topicsPerDevice: 1,
  ratePerSecond: 10_000,
}
/** The wildcards make each lookup read three levels of the topic. */
const unmatched = Array.from({ length: 100 }, (_, at) => ({
  name: `r${at}`,
  filters: [`+/+/unused-${at}/#`],
  drop: true,
}))

const unmatchedRules: Scenario = {
  id: 'pipeline-devices',
  group: 'pipeline',
  title: 'Device traffic with 100 rules that do not match',
  description: `as devices-one-to-one, on one node whose rules are applied and removed; median of ${MEASURED_PAIRS} pairs of turns, per second of its CPU time`,
  against: 'own',
  contestant: 'with rules',
  metrics: [
    { key: 'share', title: 'of the rate without rules', unit: '%', better: 'higher' },
    { key: 'low', title: '95 % confidence: from', unit: '%' },
    { key: 'high', title: 'to', unit: '%' },
  ],
  budgets: [{ kind: 'at-least', value: 97 }],
  openFiles: 2 * devices.devices + 2000,
  async measure(context) {
    const { load, target } = context
    const node = await ownNode(context, {})
    await load.call('devices-open', devices, { ...target, port: node.port, pid: node.pid })
    const rateWith = async (rules: readonly object[]): Promise<number> => {
      // Every turn follows a compilation of the rules, so that its garbage burdens both sides alike.
      for (const list of [[], unmatched, rules]) await adminWrite(node, 'PUT', 'rules', { rules: list })
      const { deliveredPerSecond, brokerCores } = await load.call('devices-turn', TURN)
      return deliveredPerSecond / brokerCores
    }
    const shares = []
    while (shares.length < WARM_UP_PAIRS + MEASURED_PAIRS)
      shares.push((100 * (await rateWith(unmatched))) / (await rateWith([])))
    const sorted = shares.slice(WARM_UP_PAIRS).sort((a, b) => a - b)
    // The confidence interval of a median extends about √n ranks to each side.
    const at = (side: number): number =>
      sorted[Math.round(MEASURED_PAIRS / 2 + side * Math.sqrt(MEASURED_PAIRS))] ?? NaN
    return { metrics: { share: at(0), low: at(-1), high: at(1) } }
  },
}

const ruleCosts: Scenario = {
  id: 'pipeline-rules',
  group: 'pipeline',
  title: 'CPU time of rules per message',
  description: 'direct calls with a JSON payload of 256 B',
  against: 'own',
  contestant: 'rules',
  metrics: [
    { key: 'condition', title: 'JSON condition', unit: 'ns', better: 'lower' },
    { key: 'schema', title: 'schema', unit: 'ns', better: 'lower' },
    { key: 'stamps', title: 'three stamps', unit: 'ns', better: 'lower' },
    { key: 'unmatched', title: '100 that do not match', unit: 'ns', better: 'lower' },
  ],
  async measure({ timing: { measureMs } }) {
    const schema = { type: 'object', required: ['celsius'], properties: { celsius: { type: 'number' } } }
    const metrics = {
      condition: costOf([{ where: 'json.celsius > 80', drop: true }], measureMs),
      schema: costOf([{ schema }], measureMs),
      stamps: costOf([{ stamp: { received: '${now}', client: '${clientId}', user: '${user}' } }], measureMs),
      unmatched: costOf(unmatched, measureMs),
    }
    return { metrics }
  },
}

function costOf(rules: readonly object[], durationMs: number): number {
  const context = {
    clock: new SystemClock(),
    logger: console,
    limits: { topicLevelsMax: 128, packetBytesMax: 2 ** 20 },
  }
  const compiled = compileRules(
    rules.map(rule => ({ name: 'rule', filters: ['#'], ...rule })),
    context,
  )
  const payload = `${'{"celsius":21.5,"humidity":40,"ok":true,"note":"'.padEnd(254, 'x')}"}`
  const message = brokerMessage('telemetry/plant-1/oven-7', payload, 0, false)
  const origin = { source: { kind: 'client' }, clientId: 'oven-7', username: 'oven' }
  const before = process.cpuUsage()
  let count = 0
  for (const endMs = performance.now() + durationMs; performance.now() < endMs; count += 1000)
    for (let i = 0; i < 1000; i++) compiled.run(origin, message)
  const { user, system } = process.cpuUsage(before)
  return (1000 * (user + system)) / count
}

function hookCost(id: string, title: string, onPublish: string): Scenario {
  return {
    id,
    title,
    group: 'pipeline',
    description:
      '10 pipelining publishers; 256 B; a hook that does nothing, against a node without one; interleaved',
    against: 'own',
    contestant: 'with hook',
    metrics: [{ key: 'added', title: 'added CPU time per message', unit: 'ns', better: 'lower' }],
    async measure(context) {
      const file = join(context.directory, 'hooks.mjs')
      await writeFile(file, `export default { publishFilters: ['#'], onPublish: ${onPublish} }`)
      const turns = await compareNodes(context, pairs, {}, async scope => [
        await ownNode(scope, {}),
        await ownNode(scope, { hooks: { file } }, { id: 'hooked' }),
      ])
      const fault = turns.find(turn => turn.fault !== undefined)?.fault
      return { metrics: medians(turns.map(({ first, second }) => ({ added: second - first }))), fault }
    },
  }
}

export const pipelineScenarios: readonly Scenario[] = [
  unmatchedRules,
  ruleCosts,
  hookCost('pipeline-hook', 'A synchronous onPublish hook', '() => {}'),
  hookCost('pipeline-async-hook', 'An asynchronous onPublish hook', 'async () => {}'),
]
