import type { Constants } from '../constants/constants.ts'
import { bitsPerSecondText, bytesText, countText, percentText } from '../figures.ts'
import type { Section } from '../../bench/document/report.ts'
import type { CapacityResult } from './capacity-command.ts'
import { sumOf } from './node-load.ts'
import { loadOf } from './resources.ts'

/** Reports the cost of replication, for the requested workload and with every message at QoS 1. */
export function replicationSection({ plan, loads }: CapacityResult, constants: Constants): Section {
  const { workers } = plan.asked
  const tables = [...new Set([plan.workload.acknowledgedShare, 1])].map(acknowledgedShare => {
    const workload = { ...plan.workload, acknowledgedShare }
    const { disk, profiles } = loadOf({ ...plan, workload }, constants, loads[0]?.structures)
    return {
      columns: [
        { heading: `Per node, ${percentText(acknowledgedShare)} at QoS 1` },
        ...profiles.map(({ profile }) => ({ heading: profile, isNumeric: true })),
      ],
      rows: [
        ['disk', ...profiles.map(() => bytesText(workers * (disk['copies'] ?? 0)))],
        [
          'network, each way',
          ...profiles.map(({ mesh }) => bitsPerSecondText(8 * workers * mesh.copies.bytes)),
        ],
        [
          'cores to store and replicate messages',
          ...profiles.map(({ processor }) => countText(workers * processor.copies)),
        ],
        ['cores in total', ...profiles.map(({ processor }) => countText(workers * sumOf(processor)))],
      ],
    }
  })
  return {
    heading: 'Cost of replication',
    prose: 'QoS 0 messages are not stored. The CPU time of a session migration includes its replication.',
    tables,
  }
}
