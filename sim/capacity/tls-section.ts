import type { Constants } from '../constants/constants.ts'
import { bytesText, countText } from '../figures.ts'
import type { Section } from '../../bench/document/report.ts'
import type { CapacityResult } from './capacity-command.ts'
import { sumOf } from './node-load.ts'
import { loadOf } from './resources.ts'

/** Compares TLS on the nodes with TLS that ends at load balancers. */
export function tlsSection({ plan, loads }: CapacityResult, constants: Constants): Section {
  const { workers } = plan.asked
  const tables = [0, 1].map(tlsOffloadShare => {
    const workload = { ...plan.workload, tlsOffloadShare }
    const { memory, profiles } = loadOf({ ...plan, workload }, constants, loads[0]?.structures)
    const nodeRows = [
      ['cores per node', ...profiles.map(({ processor }) => countText(workers * sumOf(processor)))],
      ['memory per node', ...profiles.map(() => bytesText(workers * sumOf(memory)))],
    ]
    const balancerRows = [
      ['cores of all balancers', ...profiles.map(({ balancer }) => countText(balancer.cores))],
      ['memory of all balancers', ...profiles.map(({ balancer }) => bytesText(balancer.memoryBytes))],
    ]
    return {
      columns: [
        { heading: tlsOffloadShare === 0 ? 'TLS on the nodes' : 'TLS on load balancers' },
        ...profiles.map(({ profile }) => ({ heading: profile, isNumeric: true })),
      ],
      rows: tlsOffloadShare === 0 ? nodeRows : [...nodeRows, ...balancerRows],
    }
  })
  return {
    heading: 'Where TLS ends',
    prose:
      'Every connect is a full handshake. The balancers are not measured: they are assumed to need a node’s CPU time for ' +
      'TLS and for socket calls, two sockets per client, and --balancer-bytes-per-client.',
    tables,
  }
}
