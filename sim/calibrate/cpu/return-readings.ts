/**
 * Measures the steps of a client's return that a fit cannot separate from the reconnect itself. Each cost is the difference between two
 * adjacent runs on saturated nodes, in which event loop turns and writes are shared by many operations.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently } from '../../../bench/load/connect-many.ts'
import { childrenOf, cpuSecondsOf, mainThreadSecondsOf } from '../../../bench/load/cpu-meter.ts'
import type { SocketOptions } from '../../../bench/load/load-socket.ts'
import { startMember, until, untilInSync } from '../../../bench/mesh/linked-nodes.ts'
import { waitForCensus } from '../../../bench/mesh/wait-for-census.ts'
import type { StartedNode } from '../../../bench/peers/grapevine.ts'
import { median } from '../../../bench/report/statistics.ts'
import { loadAddon } from '../../../src/listeners/native/addon.ts'
import { workloadParameters } from '../../capacity/capacity-plan.ts'
import type { ConstantName } from '../../constants/constants.ts'
import { sized, type Lab } from '../lab.ts'
import type { Reading } from '../reading.ts'
import { withEtcd } from '../store-readings.ts'
import { Device, filtersOf } from './device.ts'
import { bedConfiguration, startTlsMember, type BedScope } from './test-bed.ts'

const DEVICES = 1000
const WARM_UP_ROUNDS = 3
const ROUNDS = 5
const FILTERS = workloadParameters.subscriptionsPerClient.value
const WILDCARDS = workloadParameters.deviceWildcards.value
/** Time for the work that follows a response, such as the retained lookups after SUBACK. */
const SETTLE_MS = 200
const SHARING_TIMEOUT_MS = 120_000

/** µs per device. */
interface Cost {
  readonly all: number
  readonly mainThread: number
}

type Step = 'tcp' | 'native' | 'node' | 'ping' | 'subscribe' | 'sharedSubscribe'
type Round = Readonly<Record<Step, Cost>>

export async function readReturns(lab: Lab): Promise<Reading[]> {
  const rounds = await withEtcd({ ...lab, cores: null }, (broker, scope) =>
    measureRounds({ ...scope, broker }),
  )
  const difference = (name: ConstantName, [more, less]: [Step, Step], how: string, count = 1): Reading => {
    const of = (threads: keyof Cost) =>
      rounds.map(round => (round[more][threads] - round[less][threads]) / count)
    const mainThreadShare = Math.min(1, Math.max(0, median(of('mainThread')) / median(of('all'))))
    return { name, runs: of('all'), mainThreadShare, how }
  }
  const handshake = 'reconnects over TLS 1.3 with X25519 and a P-256 certificate, minus reconnects over TCP'
  const subscribe = `a repeated SUBSCRIBE with ${FILTERS} filters, ${WILDCARDS} of them wildcards`
  const hasAddon = typeof loadAddon() !== 'string'
  return [
    ...(hasAddon ? [difference('tls.cpuUsPerNativeHandshake', ['native', 'tcp'], handshake)] : []),
    difference('tls.cpuUsPerHandshake', ['node', 'tcp'], handshake),
    difference('node.cpuUsPerRepeatedFilter', ['subscribe', 'ping'], `${subscribe}, minus a ping`, FILTERS),
    // Half of the devices are on the worker without an index.
    difference(
      'retained.cpuUsPerSharedLookup',
      ['sharedSubscribe', 'subscribe'],
      `${subscribe}, with minus without a shared index`,
      FILTERS / 2,
    ),
  ]
}

async function measureRounds(scope: BedScope): Promise<Round[]> {
  const { node, listeners, sharingNode, isSharing } = await startNodes(scope)
  const count = sized(scope, DEVICES)
  const failure = new AbortController()
  const connect = (number: number, options: SocketOptions) =>
    Device.connect(number, {
      ...options,
      user: 'bench-0',
      wildcards: WILDCARDS,
      onFault: fault => failure.abort(fault),
    })
  const own = await forEachConcurrently(count, index => connect(count + index, node))
  await own[0]?.retain()
  const sharing = await forEachConcurrently(count, index => connect(2 * count + index, sharingNode))
  await until('the workers to share a retained index', async () => isSharing(), SHARING_TIMEOUT_MS)

  const reconnects = (options: SocketOptions) =>
    costOf(node, count, async number => (await connect(number, options)).disconnect())
  const subscribe = ({ connection, number }: Device) => connection.subscribe(filtersOf(number, WILDCARDS), 1)
  const rounds: Round[] = []
  while (rounds.length < WARM_UP_ROUNDS + ROUNDS) {
    scope.progress(`handshakes and resubscription, round ${rounds.length + 1} of ${WARM_UP_ROUNDS + ROUNDS}`)
    rounds.push({
      native: await reconnects(listeners.native),
      tcp: await reconnects(listeners.tcp),
      node: await reconnects(listeners.node),
      ping: await costOf(node, count, index => (own[index] as Device).roundTrip()),
      subscribe: await costOf(node, count, index => subscribe(own[index] as Device)),
      sharedSubscribe: await costOf(sharingNode, count, index => subscribe(sharing[index] as Device)),
    })
    failure.signal.throwIfAborted()
  }
  return rounds.slice(WARM_UP_ROUNDS)
}

async function startNodes(scope: BedScope) {
  scope.progress('handshakes and resubscription: starting the nodes')
  const configuration = { ...(await bedConfiguration(scope)), retained: { sharedIndexMessagesMin: 1 } }
  const leader = await startMember(scope, 0, configuration, {})
  const { node, listeners } = await startTlsMember(scope, 1, configuration)
  let log = ''
  const sharingNode = await startMember(
    scope,
    2,
    { ...configuration, log: { level: 'info' } },
    { workers: 2, onOutput: text => (log += text) },
  )
  await untilInSync(node.adminUrl)
  await waitForCensus(scope, [leader.adminUrl, node.adminUrl])
  return { node, listeners, sharingNode, isSharing: () => log.includes('"role":"reader"') }
}

async function costOf(
  { pid }: StartedNode,
  count: number,
  step: (index: number) => Promise<void>,
): Promise<Cost> {
  const mainThreads = () =>
    [pid, ...childrenOf(pid)].reduce((sum, each) => sum + mainThreadSecondsOf(each), 0)
  const [all, mainThread] = [cpuSecondsOf(pid), mainThreads()]
  await forEachConcurrently(count, step)
  await sleep(SETTLE_MS)
  return {
    all: (1e6 * (cpuSecondsOf(pid) - all)) / count,
    mainThread: (1e6 * (mainThreads() - mainThread)) / count,
  }
}
