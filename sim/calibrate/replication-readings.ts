import type { FlowSpec } from '../../bench/load/flow-spec.ts'
import { median } from '../../bench/report/statistics.ts'
import { acknowledgedWindow, pairs } from '../../bench/scenarios/flow-scenario.ts'
import { repeated, type Lab } from './lab.ts'
import { withPair, type Pair } from './node-pair.ts'
import type { Reading } from './reading.ts'
import { windows } from './traffic-readings.ts'

const BULK: FlowSpec = { ...pairs, qos: 1, cleanSession: false, window: acknowledgedWindow }

/** Measures the cost of replicating a message that shares its commit with many others. */
export async function readReplication(lab: Lab): Promise<Reading[]> {
  const runs = await repeated(lab, async round => {
    lab.progress(`messages with and without replication, run ${round + 1} of ${lab.repetitions}`)
    const costWith = (replicationFactor: number) =>
      withPair(lab, 'all', pair => perMessage(pair, BULK), { replicationFactor })
    return (await costWith(2)) - (await costWith(1))
  })
  return [
    {
      name: 'copy.cpuUsPerMessage',
      runs,
      how:
        '10 publishers to 10 persistent sessions at another node, 256 B at QoS 1, windows full, replicated minus ' +
        'unreplicated',
    },
  ]
}

/** Returns the CPU µs per message, for both nodes together. */
async function perMessage(pair: Pair, spec: FlowSpec): Promise<number> {
  // Warm up, so that cold code is not measured.
  await pair.flow(spec, 'second')
  const results = await windows(pair, spec, 'second')
  return median(
    results.map(
      ({ brokerCores, subscriberBrokerCores = Number.NaN, deliveredPerSecond }) =>
        (1e6 * (brokerCores + subscriberBrokerCores)) / deliveredPerSecond,
    ),
  )
}
