/** Builds the short capacity report, for a reader who does not know Grapevine. It must fit one screen. */
import type { Cell, Report, Section, Table } from '../../bench/document/report.ts'
import type { Constants } from '../constants/constants.ts'
import { bitsPerSecondText, bytesText, countText, percentText, quantityText } from '../figures.ts'
import { hasDedicatedWorker, type CapacityPlan } from './capacity-plan.ts'
import type { ReconnectProfile } from './coordination-load.ts'
import { SYSTEM_SHARE, type Machine } from './machine.ts'
import { CPU_MARGIN, cpuUses } from './node-cpu.ts'
import { largestUse } from './profile-load.ts'
import { etcdQuotaNeeded, openFilesNeeded, queueDiskBytesNeeded } from './required-settings.ts'
import { amountText, kindOf, loadOf, resourceTitle, type Load, type Resource } from './resources.ts'
import { resized } from './sized-plan.ts'
import { sizingOf, sustains, withFeasibleStorm } from './sizing.ts'
import { stormDuration, withoutMargin } from './storm-duration.ts'
import { verdictOf, type Verdict } from './verdict.ts'

/** The table lists other resources only when they are exceeded. */
const ALWAYS_LISTED = ['CPU', 'main thread', 'memory', 'network in', 'network out', 'disk']
/** Up to this many sessions, etcd can share machines with the brokers (docs/operate/ETCD.md). */
const COLOCATED_ETCD_SESSIONS_MAX = 2_000_000

export function verdictReport(
  plan: CapacityPlan,
  constants: Constants,
  load = loadOf(plan, constants),
): Report {
  const verdict = verdictOf(plan, load, constants)
  const { clients, nodes, workers } = plan.asked
  const paced = withFeasibleStorm(plan, constants)
  const pacedLoad = loadOf(paced, constants, load.structures)
  const lines = [
    ...outcomeLines(plan, verdict),
    `Machines: ${nodes}, ${nodes === 1 ? '' : 'each '}with ${machineText(plan.limits)}.`,
    `Workers: ${workers} per machine${roleText(hasDedicatedWorker(plan))}. A worker is a broker process with one main thread.`,
    `etcd: ${etcdText(plan, verdict)}`,
    ...(verdict.storm === null
      ? marginLines(plan, load, constants)
      : [`Reconnect storm: ${stormText(verdict.storm)}`]),
    `Largest CPU cost: ${costText(load, 'sticky')}; in a storm, ${costText(pacedLoad, 'return')}.`,
    ...(verdict.outcome === 'fits' ? [] : [remedyText(plan, verdict, constants)]),
  ]
  return {
    title: 'Grapevine: capacity',
    subtitle: `An estimate for ${quantityText(clients, 'client')}. --details shows the calculation, and --help the inputs.`,
    sections: [
      { heading: 'Verdict', prose: lines.join('\n'), tables: [usageTable(paced, pacedLoad, verdict)] },
      settingsSection(plan, load, verdict),
      {
        heading: 'Assumptions',
        prose: `${workloadText(plan, verdict)} ${costsText(constants)}`,
      },
    ],
  }
}

function outcomeLines({ asked }: CapacityPlan, { outcome, exceeded }: Verdict): string[] {
  const target = quantityText(asked.stormMinutes, 'minute')
  if (outcome === 'fits')
    return [`The workload fits these machines, even if all clients reconnect within ${target}.`]
  return [
    outcome === 'slow-storm'
      ? `These machines carry the workload, but reconnecting all clients can take over ${target}.`
      : 'The workload does not fit these machines.',
    `Over the limit${outcome === 'slow-storm' ? ` at ${target}` : ''}: ${worstOfEachKind(exceeded).map(resourceTitle).join(', ')}.`,
  ]
}

function worstOfEachKind(names: readonly string[]): string[] {
  return names.filter(name => name === names.find(other => kindOf(other) === kindOf(name)))
}

function machineText({ coresPerNode, memoryPerNodeGb, diskPerNodeGb, networkPerNodeMbit }: Machine): string {
  return (
    `${quantityText(coresPerNode, 'core')}, ${countText(memoryPerNodeGb)} GB of memory, ` +
    `${countText(diskPerNodeGb)} GB of SSD and a network of ${bitsPerSecondText(networkPerNodeMbit * 1e6)}`
  )
}

function roleText(isDedicated: boolean): string {
  return isDedicated ? ' (the first dedicated to the retained index)' : ''
}

function etcdText({ asked }: CapacityPlan, { etcd }: Verdict): string {
  if (etcd === null) return 'not needed. A single machine has no replica and no failover.'
  const size = `${etcd.cores} cores and ${countText(etcd.memoryGb)} GB of memory`
  return asked.clients <= COLOCATED_ETCD_SESSIONS_MAX && asked.nodes >= etcd.members
    ? `add ${size} to ${etcd.members} of the machines, for the cluster’s coordination store.`
    : `${etcd.members} more machines, each with an SSD, ${size}, coordinate the cluster.`
}

function stormText({ minutes, minutesMax, limitedBy }: NonNullable<Verdict['storm']>): string {
  if (limitedBy === null) return 'all clients can be back within a minute, if they retry that soon.'
  const [likely, most] = [Math.ceil(minutes), Math.ceil(minutesMax)]
  const margin = likely === most ? '' : ` (${countText(most)} with the CPU margin)`
  return `about ${quantityText(likely, 'minute')}${margin}. Bottleneck: ${kindOf(limitedBy)}.`
}

/** Distinguishes machines that lack only the CPU margin from those that are too small even at the central estimate. */
function marginLines(plan: CapacityPlan, load: Load, constants: Constants): string[] {
  if (!sustains(plan, { ...load, resources: load.resources.map(withoutMargin) })) return []
  const minutes = Math.ceil(stormDuration(plan, constants, 'estimate').minutes)
  return [
    `Without the CPU margin they would suffice, and a reconnect storm would take ${quantityText(minutes, 'minute')}.`,
  ]
}

function costText({ profiles }: Load, name: ReconnectProfile): string {
  const { processor, cores } = profiles.find(({ profile }) => profile === name)!
  const use = largestUse(processor)
  return `${cpuUses[use]} (${Math.round((100 * processor[use]) / cores.estimate)} %)`
}

/** Describes the hardware that does better, or else the limits that larger machines do not lift. */
function remedyText(plan: CapacityPlan, verdict: Verdict, constants: Constants): string {
  const best = sizingOf(plan, constants).recommended
  if (best.fits)
    return `Remedy: run ${quantityText(best.workers, 'worker')} per machine${roleText(best.hasDedicatedWorker)}.`
  const larger = resized(plan, constants)
  const { outcome, storm, exceeded } = verdictOf(larger, loadOf(larger, constants), constants)
  if (storm === null)
    return `Larger machines would still exceed: ${worstOfEachKind(exceeded).map(kindOf).join(', ')}.`
  const minutes = Math.ceil(storm.minutesMax)
  if (outcome !== 'fits' && minutes >= Math.ceil(verdict.storm?.minutesMax ?? Infinity))
    return `Larger machines would hardly shorten the storm. Their bottleneck is: ${kindOf(storm.limitedBy!)}.`
  const { etcdMemoryGb } = larger.limits
  return (
    `Remedy: machines with ${quantityText(larger.asked.workers, 'worker')}${roleText(hasDedicatedWorker(larger))}, ${machineText(larger.limits)}.` +
    (etcdMemoryGb > plan.limits.etcdMemoryGb ? ` etcd needs ${etcdMemoryGb} GB.` : '') +
    (outcome === 'fits' ? '' : ` A storm then takes up to ${quantityText(minutes, 'minute')}.`)
  )
}

function usageTable({ asked }: CapacityPlan, { resources }: Load, { outcome, exceeded }: Verdict): Table {
  const columns = [
    { profile: 'sticky', heading: 'Normal (sticky)' },
    ...(asked.nodes === 1 ? [] : [{ profile: 'loss', heading: 'One machine down (loss)' }]),
    {
      profile: 'return',
      heading: `${countText(outcome === 'slow-storm' ? Math.ceil(asked.stormMinutes) : asked.stormMinutes)}-min storm (return)`,
    },
  ]
  const cell = (resource: Resource | undefined): Cell => {
    if (resource === undefined) return ''
    return {
      text: amountText(resource.use, resource.unit),
      verdict: resource.verdict === 'bad' ? 'bad' : 'good',
    }
  }
  const rows = [...new Set([...ALWAYS_LISTED, ...exceeded.map(kindOf)])].flatMap(kind => {
    const ofKind = resources.filter(({ name }) => kindOf(name) === kind)
    if (ofKind[0] === undefined) return []
    const uses = columns.map(({ profile }) => ofKind.find(each => (each.profile ?? profile) === profile))
    return [[kind, ...uses.map(cell), amountText(ofKind[0].limit, ofKind[0].unit)]]
  })
  return {
    caption: `CPU use includes a ${percentText(CPU_MARGIN)} margin. At least ${percentText(SYSTEM_SHARE)} of a machine is left to the operating system.`,
    columns: [{ heading: 'Per machine' }, ...columns, { heading: 'Limit' }],
    rows,
  }
}

function settingsSection(plan: CapacityPlan, load: Load, { settingsYaml }: Verdict): Section {
  const quotaBytes = etcdQuotaNeeded(plan, load)
  const queueBytes = queueDiskBytesNeeded(plan)
  const sentences = [
    `Allow ${countText(openFilesNeeded(plan))} open files per process.`,
    ...(quotaBytes === 0 ? [] : [`Start an external etcd with --quota-backend-bytes=${quotaBytes}.`]),
    ...(queueBytes === 0
      ? []
      : [
          `For the backlog of a durable queue, give each machine at least ${bytesText(queueBytes)} of free disk space.`,
        ]),
    settingsYaml === ''
      ? 'The default settings are sufficient.'
      : 'Merge this YAML into the existing configuration of every node:',
  ]
  return {
    heading: 'Settings',
    prose: sentences.join(' '),
    ...(settingsYaml !== '' && { code: settingsYaml }),
  }
}

function costsText({ machine, values }: Constants): string {
  const isPartlyAssumed = Object.values(values).some(({ origin }) => origin === 'assumed')
  // The description of the machine begins with its CPU.
  const cpu = machine.split(',')[0]!
  return `${isPartlyAssumed ? 'Most costs' : 'Costs'} were measured on ${cpu}. Run grapevine sim calibrate to measure yours.`
}

function workloadText({ asked, devices }: CapacityPlan, verdict: Verdict): string {
  const sentences = [
    `Each client has ${quantityText(asked.subscriptionsPerClient, 'subscription')} and ${quantityText(asked.retainedPerClient, 'retained message')}, ` +
      `and publishes ${quantityText(asked.publishesPerMinute, 'message')} of ${bytesText(asked.messageBytes)} per minute, ` +
      `${percentText(asked.acknowledgedShare)} at QoS 1.`,
    `${percentText(asked.persistentShare)} of sessions are persistent, and ${percentText(asked.tlsShare)} use TLS` +
      (asked.tlsShare > 0 && asked.tlsOffloadShare < 1 && devices.nativeTlsShare > 0
        ? ' (native engine).'
        : '.'),
  ]
  if (asked.nodes > 1) {
    sentences.push('The load balancer returns each client to its previous machine.')
    const kinds = worstOfEachKind(verdict.exceededWithoutAffinity).map(kindOf)
    if (verdict.outcome === 'fits' && kinds.length > 0)
      sentences.push(`Random balancing would exceed: ${kinds.join(', ')}.`)
  }
  return sentences.join(' ')
}
