/** The workloads of the CPU calibration, and their description for the capacity model. */
import { capacityPlan } from '../../capacity/capacity-plan.ts'
import type { MemberRates } from '../../capacity/member-rates.ts'
import { replicasAmong } from '../../capacity/replication-load.ts'
import { CALIBRATED_TOPICS } from '../../capacity/retained-load.ts'

/** Nodes beside the measured one. */
export const PEERS = 3
/** Workers of the separate node on which links between workers and the handover of connections are measured. */
export const WORKERS = 3

/** Per second, for one of 160 workers with ten million clients: messages, and reconnects when steady and in a ten-minute storm. */
const MESSAGES = 1040
const RECONNECTS = 17
const STORM = 104
/** Retained updates per second in that cluster when steady, and in that storm. */
const UPDATES = 2780
const STORM_UPDATES = 16_700

export type Transport = 'tcp' | 'native' | 'node'

/** Operations per second of the measured process. */
export interface MixRates {
  readonly pings?: number
  /** Publishes without a subscriber. */
  readonly unmatched?: number
  /** Messages between two clients of the measured node. */
  readonly local?: number
  /** Messages to the peers, and as many from them. */
  readonly forwarded?: number
  readonly reconnects?: number
  /** Sessions that migrate to a peer, and as many from it. */
  readonly moves?: number
  /** Retained publishes of its own clients. */
  readonly statuses?: number
  /** Retained publishes on a peer, which arrive in batches. */
  readonly updates?: number
}

export interface Mix {
  readonly title: string
  readonly rates: MixRates
  /** Default: `tcp`. */
  readonly transport?: Transport
  /** Default: 1. */
  readonly qos?: 0 | 1
  readonly isClean?: boolean
  readonly hasWills?: boolean
  /** Forwards go to this many peers. Default: all. */
  readonly peers?: number
  /** Length of a slice, in measurement windows. Default: 1. */
  readonly windows?: number
  readonly isOnWorkers?: boolean
  /** True if the mix validates the model, and takes no part in fitting it. */
  readonly isValidation?: boolean
}

/** Rare operations are measured beside these messages, because they cost less on a busy process than on an idle one. */
const busy = { local: MESSAGES }
const reconnecting = { ...busy, reconnects: 1.5 * STORM }
const steady = (share: number): MixRates => ({
  forwarded: share * MESSAGES,
  pings: share * MESSAGES,
  reconnects: share * RECONNECTS,
  statuses: share * RECONNECTS,
})

/** Returns the mixes in running order. Mixes whose difference gives a cost are close together. */
export function mixesFor(hasAddon: boolean): readonly Mix[] {
  const validation = { isValidation: true, hasWills: true, transport: hasAddon ? 'native' : 'node' } as const
  const mixes: Mix[] = [
    { title: 'few forwards', rates: { forwarded: MESSAGES / 12 } },
    { title: 'pings', rates: { pings: MESSAGES } },
    { title: 'many pings', rates: { pings: 4 * MESSAGES } },
    { title: 'many pings, native TLS', rates: { pings: 4 * MESSAGES }, transport: 'native' },
    { title: 'QoS 0 without subscribers', rates: { unmatched: 2 * MESSAGES }, qos: 0 },
    { title: 'QoS 0', rates: { local: 2 * MESSAGES }, qos: 0 },
    { title: 'QoS 0 to one peer', rates: { forwarded: 2 * MESSAGES }, qos: 0, peers: 1 },
    { title: 'QoS 0 to all peers', rates: { forwarded: 2 * MESSAGES }, qos: 0 },
    { ...validation, title: 'steady', rates: steady(1) },
    { title: 'QoS 0 between workers', rates: busy, qos: 0, isOnWorkers: true },
    { title: 'reconnects to workers', rates: { ...busy, reconnects: STORM / 2 }, qos: 0, isOnWorkers: true },
    {
      title: 'QoS 1 between workers, with pings and reconnects',
      rates: { local: MESSAGES / 2, pings: MESSAGES / 2, reconnects: RECONNECTS },
      isOnWorkers: true,
      isValidation: true,
    },
    { title: 'fewer messages to clean sessions', rates: { local: MESSAGES / 2 }, isClean: true },
    { title: 'fewer messages', rates: { local: MESSAGES / 2 } },
    { title: 'more messages to clean sessions', rates: { local: 2 * MESSAGES }, isClean: true },
    { title: 'more messages', rates: { local: 2 * MESSAGES } },
    {
      ...validation,
      title: 'storm with local messages',
      rates: { ...busy, pings: MESSAGES, reconnects: STORM, statuses: STORM },
    },
    { title: 'forwards', rates: { forwarded: MESSAGES } },
    { title: 'retained publishes', rates: { ...busy, statuses: 2 * STORM } },
    { title: 'messages', rates: busy },
    { title: 'reconnects', rates: reconnecting },
    { title: 'reconnects with wills', rates: reconnecting, hasWills: true },
    { title: 'reconnects, native TLS', rates: reconnecting, transport: 'native', isValidation: true },
    {
      title: 'reconnects, Node’s TLS',
      rates: { ...busy, reconnects: STORM },
      transport: 'node',
      isValidation: true,
    },
    { title: 'messages, Node’s TLS', rates: busy, transport: 'node' },
    {
      ...validation,
      title: 'half of steady, Node’s TLS, retained batches',
      rates: { ...steady(0.5), updates: UPDATES / 2 },
      transport: 'node',
    },
    // Fills LevelDB's write buffer, so that it compacts within the slice. Other traffic would hide the cost in its noise.
    { title: 'retained batches', rates: { updates: STORM_UPDATES }, windows: 12 },
    {
      ...validation,
      title: 'half of a storm, with retained batches',
      rates: { pings: MESSAGES / 2, reconnects: STORM / 2, statuses: STORM / 2, updates: STORM_UPDATES / 2 },
      windows: 6,
    },
    { title: 'migrations', rates: { ...busy, moves: STORM / 2 } },
    { ...validation, title: 'half of steady, with migrations', rates: { ...steady(0.5), moves: STORM / 4 } },
  ]
  return mixes.filter(({ transport }) => hasAddon || transport !== 'native')
}

const { workload: defaults } = capacityPlan(new Map())

/** Describes the measured process under a mix. `hostedReplicas` is the number of peers whose replica it hosts. */
export function memberRatesOf(mix: Mix, hostedReplicas: number): MemberRates {
  const { pings = 0, unmatched = 0, local = 0, forwarded = 0 } = mix.rates
  const { reconnects = 0, moves = 0, statuses = 0, updates = 0 } = mix.rates
  const siblings = mix.isOnWorkers ? WORKERS - 1 : 0
  const remotePeers = mix.isOnWorkers ? 0 : (mix.peers ?? PEERS)
  const shares = { acknowledgedShare: mix.qos ?? 1, persistentShare: mix.isClean ? 0 : 1 }
  return {
    workload: { ...defaults, ...shares, clients: CALIBRATED_TOPICS, retainedLargeShare: 0, queueingShare: 0 },
    remotePeers,
    siblings,
    role: 'first',
    workersPerIndex: 1,
    replicas: replicasAmong(remotePeers + 1),
    hostedShare: forwarded > 0 ? hostedReplicas / PEERS : 0,
    tls: { native: Number(mix.transport === 'native'), node: Number(mix.transport === 'node') },
    // The idle cost is measured with about as many clients.
    clients: 0,
    publishes: unmatched + local + forwarded,
    deliveries: local + forwarded,
    remoteForwards: forwarded,
    siblingForwards: (local * siblings) / WORKERS,
    pings,
    connects: reconnects + moves,
    moves,
    wills: mix.hasWills ? reconnects : 0,
    publishedWills: 0,
    subscribes: 0,
    resubscribes: 0,
    retainedReads: 0,
    changes: 2 * moves * defaults.subscriptionsPerClient,
    retainedPublishes: statuses,
    retainedUpdates: statuses + updates,
    retainedWillShare: 0,
    retainedStatusShare: 0,
  }
}
