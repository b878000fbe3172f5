import type { Constants } from '../constants/constants.ts'
import { bytesText, countText, rangeText } from '../figures.ts'
import type { Section } from '../../bench/document/report.ts'
import type { CapacityResult } from './capacity-command.ts'
import { ofMembers } from './capacity-plan.ts'
import { sumOf } from './node-load.ts'
import { loadOf } from './resources.ts'
import { sizeText } from './sizing-section.ts'
import { sizingOf } from './sizing.ts'

const variants = [
  { heading: 'Native TLS engine', nativeTlsShare: 1, tlsOffloadShare: 0 },
  { heading: 'TLS of Node.js', nativeTlsShare: 0, tlsOffloadShare: 0 },
  { heading: 'TLS on load balancers', nativeTlsShare: 1, tlsOffloadShare: 1 },
]

/** Compares the two TLS engines, and TLS that ends at load balancers. */
export function tlsSection({ plan, loads }: CapacityResult, constants: Constants): Section {
  const { workers } = plan.asked
  const tables = variants.map(({ heading, nativeTlsShare, tlsOffloadShare }) => {
    const asked = { ...plan.asked, tlsOffloadShare }
    const variant = {
      ...plan,
      asked,
      workload: ofMembers(asked),
      devices: { ...plan.devices, nativeTlsShare },
    }
    const { memory, profiles } = loadOf(variant, constants, loads[0]?.structures)
    const nodeRows = [
      ['cores per node', ...profiles.map(({ cores }) => rangeText(cores, workers))],
      ['memory per node', ...profiles.map(() => bytesText(workers * sumOf(memory)))],
    ]
    const balancerRows = [
      ['cores of all balancers', ...profiles.map(({ balancer }) => countText(balancer.cores))],
      ['memory of all balancers', ...profiles.map(({ balancer }) => bytesText(balancer.memoryBytes))],
    ]
    return {
      caption: `${heading}, recommended: ${sizeText(sizingOf(variant, constants).recommended)}.`,
      columns: [
        { heading: `With node.workers ${workers}` },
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
