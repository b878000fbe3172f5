import type { Report, Section } from '../../bench/document/report.ts'
import type { Constant } from '../constants/constants.ts'
import { barrierSection } from './barrier-section.ts'
import { costSection } from './cost-section.ts'
import { constantsDigest, formedPoints, type Experiment } from './experiment.ts'
import { latencySection } from './latency-section.ts'
import { cutText, partitionSections } from './partition-section.ts'
import { placements } from './placed-network.ts'
import { fieldPhrase } from './point-labels.ts'
import { usedConstants } from './point.ts'
import { restartSections } from './restart-section.ts'
import { runsOf, sweptFields, type Scenario } from './scenario.ts'

export function convergenceReport(experiment: Experiment): Report {
  const sections = [...interruptionSections(experiment)]
  if (experiment.points.length > 0) sections.push(latencySection(experiment))
  if (formedPoints(experiment).length > 0)
    sections.push(
      ...partitionSections(experiment),
      ...restartSections(experiment),
      barrierSection(experiment),
      costSection(experiment),
    )
  sections.push(assumptionSection(experiment))
  return { title: 'Subscription convergence', subtitle: subtitleOf(experiment.scenario), sections }
}

function subtitleOf(scenario: Scenario): string {
  const { seconds, seed, seeds, arrivals, nodesPerCore, filtersPerNode, warmUpSeconds, partition } = scenario
  return [
    ...sweptFields.map(field => fieldPhrase(field, scenario[field])),
    `${seconds} s of ${arrivals === 'even' ? 'evenly spaced' : 'randomly spaced'} changes`,
    ...(warmUpSeconds === 0 ? [] : [`${warmUpSeconds} s of warm-up`]),
    nodesPerCore === 1 ? 'one core per member' : `${nodesPerCore} members per core`,
    ...(scenario.turnMs === 0 ? [] : [`event loop turns of ${scenario.turnMs} ms`]),
    `${filtersPerNode} initial subscriptions per member`,
    ...(partition === undefined
      ? []
      : [`${cutText(partition.cut)} from ${partition.from} to ${partition.to} s`]),
    seeds === 1 ? `seed ${seed}` : `seeds ${seed} to ${seed + seeds - 1}`,
  ].join(', ')
}

function interruptionSections({ scenario, points }: Experiment): readonly Section[] {
  const finished = points.flatMap(({ runs }) => runs).length
  const planned = runsOf(scenario).length
  const prose = `The sweep was interrupted after ${finished} of ${planned} runs. This report covers only the finished runs.`
  return finished < planned ? [{ heading: 'Interrupted', prose }] : []
}

/** The method of a constant from another machine begins with that machine, as in "on an AMD EPYC: …". */
function originText({ origin, how }: Constant): string {
  const machine = /^on [^:]+(?=:)/.exec(how)?.[0]
  return machine === undefined ? origin : `${origin} ${machine}`
}

function assumptionSection({ scenario, constants, software }: Experiment): Section {
  const { version, commit, gossipsub, node } = software
  const places = scenario.profile.map(name => `${name}: ${placements[name].text}`).join('; ')
  return {
    heading: 'Assumptions',
    prose: [
      'Gossipsub, the subscription exchange, the relays, the etcd feeds and the routing indexes are production code running in ' +
        'virtual time. The network, the CPUs and the etcd server are models. Confidence intervals cover the ' +
        'variation between seeds, not the error of these models.',
      'In every validation against real nodes, the simulator was optimistic: its median was 1 to 6 ms too low (docs/measure/CONVERGENCE.md).',
      `Network latencies are assumed, not measured. ${places}.`,
      `Grapevine ${version}${commit === version ? '' : ` (${commit})`}, gossipsub ${gossipsub}, Node.js ${node}.`,
      `Constants ${constantsDigest(constants)}, calibrated on ${constants.machine}, unless the table names another machine.`,
    ].join('\n'),
    tables: [
      {
        columns: [{ heading: 'constant' }, { heading: 'value', isNumeric: true }, { heading: 'origin' }],
        rows: usedConstants.map(name => [
          name,
          String(constants.values[name].value),
          originText(constants.values[name]),
        ]),
      },
    ],
  }
}
