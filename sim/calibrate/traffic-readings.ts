import type { FlowResult, FlowSpec } from '../../bench/load/flow-spec.ts'
import { median } from '../../bench/report/statistics.ts'
import { pairs } from '../../bench/scenarios/flow-scenario.ts'
import { repeated, type Lab } from './lab.ts'
import { withPair, type Pair } from './node-pair.ts'
import type { Reading } from './reading.ts'
import { lineThrough } from './regression.ts'

/** Number of measurement windows per flow in one run. */
const WINDOWS = 3
/** Subscriber counts for one topic, used to separate the cost of batched deliveries from that of publishes. */
const FAN_OUTS = [20, 200] as const

/** Measures the CPU cost of a publish, a delivery and a forward when clients pipeline their messages. */
export async function readTraffic(lab: Lab): Promise<Reading[]> {
  const runs = await repeated(lab, async round => {
    lab.progress(`publishes, deliveries and forwards, run ${round + 1} of ${lab.repetitions}`)
    return await withPair(lab, 'all', inBulk)
  })
  const bulk = '256 B at QoS 0, windows full'
  const reading = (name: Reading['name'], cost: keyof Costs, how: string): Reading => ({
    name,
    runs: runs.map(run => run[cost]),
    how,
  })
  return [
    reading('node.cpuUsPerPublish', 'publish', `10 publishers, ${bulk}, no subscribers`),
    reading(
      'node.cpuUsPerDelivery',
      'delivery',
      `1 publisher to ${FAN_OUTS.join(' and ')} subscribers, ${bulk}, by regression`,
    ),
    reading(
      'node.cpuUsPerForwardOut',
      'out',
      `10 publishers at one node, 10 subscribers at another, ${bulk}, minus a publish`,
    ),
    reading('node.cpuUsPerForwardIn', 'into', 'the same, minus a delivery'),
  ]
}

/** CPU µs per message. `out` and `into` are the costs of a forward at the sending and at the receiving node. */
interface Costs {
  readonly publish: number
  readonly delivery: number
  readonly out: number
  readonly into: number
}

/** Measures a flow several times, because a single measurement can be off by a third. */
export async function windows({ flow }: Pair, ...of: Parameters<Pair['flow']>): Promise<FlowResult[]> {
  const results: FlowResult[] = []
  for (let i = 0; i < WINDOWS; i++) results.push(await flow(...of))
  return results
}

async function inBulk(pair: Pair): Promise<Costs> {
  // Warm up, so that cold code is not measured.
  await pair.flow(pairs, 'second')
  const fanOut: [copies: number, cpuUs: number][] = []
  for (const subscribers of FAN_OUTS) {
    const spec: FlowSpec = { ...pairs, shape: 'fan-out', publishers: 1, subscribers, window: 256 }
    fanOut.push([subscribers, median((await windows(pair, spec, 'first')).map(perPublish))])
  }
  const delivery = lineThrough(fanOut).slope
  // Without subscribers, the cost of a publish includes no delivery or forward.
  const unheard = await windows(pair, { ...pairs, shape: 'fan-out', subscribers: 0 }, 'first')
  const publish = median(unheard.map(perPublish))
  const forwarded = await windows(pair, pairs, 'second')
  return {
    publish,
    delivery,
    out: median(forwarded.map(perPublish)) - publish,
    into: median(forwarded.map(perDelivery)) - delivery,
  }
}

/** Returns the CPU µs per message on the publishers' node. */
function perPublish({ brokerCores, publishedPerSecond }: FlowResult): number {
  return (1e6 * brokerCores) / publishedPerSecond
}

/** Returns the CPU µs per message on the subscribers' node. */
function perDelivery({ subscriberBrokerCores, deliveredPerSecond }: FlowResult): number {
  return (1e6 * (subscriberBrokerCores ?? Number.NaN)) / deliveredPerSecond
}
