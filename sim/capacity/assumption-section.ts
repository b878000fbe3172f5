import { countText } from '../figures.ts'
import { constantMeanings, type ConstantName, type Constants } from '../constants/constants.ts'
import { flagOf } from '../parameters.ts'
import type { Section } from '../../bench/document/report.ts'
import type { CapacityResult } from './capacity-command.ts'
import { RETAINED_INLINE_BYTES_MAX } from './retained-load.ts'

/** Lists the costs and parameters that the calculation assumes. */
export function assumptionSection(
  { plan }: CapacityResult,
  { values, machine, measuredOn }: Constants,
): Section {
  const names = Object.keys(constantMeanings) as ConstantName[]
  const used = names.filter(name => !UNUSED.test(name))
  return {
    heading: 'Assumptions',
    prose:
      `Operation costs were measured on ${measuredOn} on ${machine}. Retained payloads above ` +
      `${RETAINED_INLINE_BYTES_MAX} B (retained.inlineBytesMax) are stored on two nodes each and evenly ` +
      'distributed, and every payload cache is full. Every topic is assumed to fall under the summaries of the ' +
      'per-device wildcards, so each shape adds a probe and a chance of a false positive.',
    tables: [
      {
        caption: 'Costs',
        columns: [
          { heading: 'Constant' },
          { heading: 'Value', isNumeric: true },
          { heading: 'Origin' },
          { heading: 'Method' },
        ],
        rows: used.map(name => [name, countText(values[name].value), values[name].origin, values[name].how]),
      },
      {
        caption: 'Workload and limits; each is a flag',
        columns: [{ heading: 'Flag' }, { heading: 'Value', isNumeric: true }],
        rows: [
          ...Object.entries(plan.asked),
          ...Object.entries(plan.devices),
          ...Object.entries(plan.limits),
          ...Object.entries(plan.memory),
          ...Object.entries(plan.run),
        ].map(([name, value]) => [`--${flagOf(name)}`, countText(value)]),
      },
    ],
  }
}

/** The constants that only other commands read. */
const UNUSED =
  /^stream\.|Ms(P\d+|PerNode)$|^etcd\.(puts|watch|claimsPerSecondSingle)|^gossip\.cpuUsPerChange|^node\.cpuUsPer(Wake|Publish|Delivery)$/
