import type { Cell, Section } from '../../bench/document/report.ts'
import { bytesText, countText } from '../figures.ts'
import type { CapacityResult } from './capacity-command.ts'
import { cpuUses } from './node-cpu.ts'
import type { MachineSize } from './sizing.ts'

/** Worker counts shown on each side of the recommended one. */
const NEIGHBOURS = 3

export function sizingSection({ plan, sizing: { recommended, candidates } }: CapacityResult): Section {
  const { coresPerNode, memoryPerNodeGb } = plan.limits
  const rated = (text: string, isWithin: boolean): Cell => ({ text, verdict: isWithin ? 'good' : 'bad' })
  return {
    heading: 'Machine size',
    prose:
      `Recommended: ${sizeText(recommended)}. The workload ${recommended.fits ? 'fits' : 'does not fit'} the given machines.\n` +
      `The largest CPU cost is ${cpuUses[recommended.largestCost]}, in the ${recommended.profile} profile.\n` +
      'CPU figures are the upper ends of their ranges, in the most demanding of the profiles sticky, loss and return.',
    tables: [
      {
        columns: ['Workers', 'Cores', 'Busiest main thread', 'Memory'].map(heading => ({
          heading,
          isNumeric: true,
        })),
        rows: candidates
          .filter(({ workers }) => Math.abs(workers - recommended.workers) <= NEIGHBOURS)
          .map(({ workers, cores, mainThread, memoryBytes }) => [
            String(workers),
            rated(countText(cores), cores <= coresPerNode),
            rated(countText(mainThread), mainThread <= 1),
            rated(bytesText(memoryBytes), memoryBytes <= memoryPerNodeGb * 1e9),
          ]),
      },
    ],
  }
}

export function sizeText({ workers, cores, mainThread, compactionThread, memoryBytes }: MachineSize): string {
  const size = `node.workers ${workers} on ${Math.ceil(cores)}-core machines with ${Math.ceil(memoryBytes / 1e9)} GB`
  const busiest = Math.max(mainThread, compactionThread)
  return busiest <= 1
    ? size
    : `${size}, but the busiest thread needs a core that is ${countText(busiest)} times as fast`
}
