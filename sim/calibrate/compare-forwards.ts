import type { FlowSpec } from '../../bench/load/flow-spec.ts'
import { median } from '../../bench/report/statistics.ts'
import { pairs } from '../../bench/scenarios/flow-scenario.ts'
import type { Constants } from '../constants/constants.ts'
import type { Comparison, Tolerance } from './comparison.ts'
import { repeated, type Lab } from './lab.ts'
import { withPair } from './node-pair.ts'
import { windows } from './traffic-readings.ts'

const BULK: FlowSpec = { ...pairs, publishers: 4, subscribers: 4 }

/**
 * Tolerance for the forwarding cost. Both these measurements and the constants can vary by 20 % or more between runs.
 * Overestimating the cost is the safe direction.
 */
const COST: Tolerance = { better: 0.35, worse: 0.5 }

/** Compares the forwarding cost predicted from the constants with that of two real nodes at full load. */
export async function compareForwards(lab: Lab, { values }: Constants): Promise<Comparison[]> {
  const rounds = await repeated(lab, async round => {
    lab.progress(`forwards: comparing real nodes with the model, run ${round + 1} of ${lab.repetitions}`)
    return await withPair(lab, 'all', async pair => {
      await pair.flow(BULK, 'second')
      return await windows(pair, BULK, 'second')
    })
  })
  return [
    {
      subject: 'forwarding',
      unit: '/s',
      tolerance: COST,
      what: '4 publishers to 4 subscribers at another node, windows full: forwards per core of the ingress',
      model: 1e6 / (values['node.cpuUsPerPublish'].value + values['node.cpuUsPerForwardOut'].value),
      real: median(rounds.flat().map(result => result.publishedPerSecond / result.brokerCores)),
    },
  ]
}
