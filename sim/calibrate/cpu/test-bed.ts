/** Starts the long-lived nodes and clients of the CPU calibration, and performs single operations on them. */
import { constants, getPriority, setPriority } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently } from '../../../bench/load/connect-many.ts'
import type { SocketOptions } from '../../../bench/load/load-socket.ts'
import { startMember, untilInSync } from '../../../bench/mesh/linked-nodes.ts'
import { waitForCensus } from '../../../bench/mesh/wait-for-census.ts'
import type { RunningBroker } from '../../../bench/peers/broker-peer.ts'
import { createCertificate } from '../../../bench/peers/certificate.ts'
import { freePorts } from '../../../bench/peers/free-ports.ts'
import { ownNode, type StartedNode } from '../../../bench/peers/grapevine.ts'
import { writeAccess } from '../../../bench/scenarios/access-scenarios.ts'
import type { Scope } from '../../../bench/scope.ts'
import { workloadParameters } from '../../capacity/capacity-plan.ts'
import { CALIBRATED_TOPICS } from '../../capacity/retained-load.ts'
import { wireBytes } from '../../capacity/wire-sizes.ts'
import { sized, type Lab } from '../lab.ts'
import { Device, type DeviceOptions } from './device.ts'
import { PEERS, WORKERS, type Mix, type MixRates, type Transport } from './mixes.ts'

/** Devices of each kind. With fewer, each would send so often that the node would stop coalescing its input. */
const GROUP_SIZE = { usual: 1000, least: 200 }
const PAYLOAD_BYTES = workloadParameters.messageBytes.value - wireBytes.publishHeader
/** A returning device stays for this long, so that its connect and its disconnect are written separately. */
const VISIT_MS = 100
/** Updates are published in bursts, which saves CPU time on the peers. The measured node receives the same batches. */
export const UPDATES_PER_BURST = 50
/** A prime, which scatters the updates over the keys. */
const STRIDE = 7919
/** Numbers from here on belong to no device. */
const UNUSED_NUMBER = 1_000_000

export interface TestBed {
  readonly etcd: RunningBroker
  readonly node: StartedNode
  readonly workerNode: StartedNode
  /** Each performs one operation, or one burst of `updates`, and resolves when the node has responded. */
  readonly operations: Readonly<Record<keyof MixRates, (mix: Mix) => unknown>>
  /** Aborted if a device loses its connection. */
  readonly failure: AbortSignal
}

export type BedScope = Lab & Scope & { broker: RunningBroker }

export async function openTestBed(scope: BedScope): Promise<TestBed> {
  const { node, peers, workerNode, listeners } = await startNodes(scope)
  const failure = new AbortController()
  const connect = (number: number, options: Omit<DeviceOptions, 'onFault'>) =>
    Device.connect(number, { ...options, user: 'bench-0', onFault: fault => failure.abort(fault) })
  const size = Math.max(GROUP_SIZE.least, sized(scope, GROUP_SIZE.usual))
  let created = 0
  const group = (options: Omit<DeviceOptions, 'onFault'>, count = size) => {
    scope.progress(`CPU costs: connecting ${count} devices after ${created}`)
    return forEachConcurrently(count, () => connect(created++, options))
  }
  const offline = async (options: SocketOptions): Promise<number[]> => {
    const devices = await group(options)
    await Promise.all(devices.map(device => device.disconnect()))
    return devices.map(({ number }) => number)
  }
  const connected = {
    tcp: cycle(await group(listeners.tcp)),
    native: cycle(await group(listeners.native)),
    node: cycle(await group(listeners.node)),
    clean: cycle(await group({ ...listeners.tcp, isClean: true })),
    workers: cycle(await group(workerNode)),
  }
  const remote: (() => Device)[] = []
  for (const peer of peers) remote.push(cycle(await group(peer, GROUP_SIZE.least)))
  const away = {
    node: await offline(node),
    peer: await offline(peers[0]),
    workers: await offline(workerNode),
  }
  const updater = await connect(created++, peers[0])
  // A peer with a subscriber takes the second copy of each update, so that the measured node receives only batches.
  const backup = await connect(created++, peers[1] as StartedNode)
  await backup.connection.subscribe('updates/#', 0)

  const local = (mix: Mix) =>
    connected[mix.isOnWorkers ? 'workers' : mix.isClean ? 'clean' : (mix.transport ?? 'tcp')]()
  const onPeer = (mix: Mix) => (remote[Math.floor(Math.random() * (mix.peers ?? PEERS))] as () => Device)()
  const send = (mix: Mix, from: Device, to: number) => from.send(to, mix.qos ?? 1, PAYLOAD_BYTES)
  const listener = (mix: Mix) => listeners[mix.transport ?? 'tcp']
  const visit = async (from: number[], to: number[], options: SocketOptions, hasWill = false) => {
    const number = from.shift() as number
    const device = await connect(number, { ...options, hasWill })
    if (!device.connection.isSessionPresent) throw new Error(`device ${number} did not resume its session`)
    await sleep(VISIT_MS)
    await device.disconnect()
    to.push(number)
  }
  let updated = 0
  const update = () =>
    updater.retain(`updates/device-${(updated++ * STRIDE) % sized(scope, CALIBRATED_TOPICS)}/state`)
  const operations: TestBed['operations'] = {
    pings: mix => local(mix).ping(),
    unmatched: mix => send(mix, local(mix), UNUSED_NUMBER + Math.floor(Math.random() * size)),
    local: mix => send(mix, local(mix), local(mix).number),
    forwarded: mix =>
      Promise.all([send(mix, local(mix), onPeer(mix).number), send(mix, onPeer(mix), local(mix).number)]),
    reconnects: mix =>
      mix.isOnWorkers
        ? visit(away.workers, away.workers, workerNode)
        : visit(away.node, away.node, listener(mix), mix.hasWills),
    moves: mix =>
      Promise.all([visit(away.node, away.peer, peers[0]), visit(away.peer, away.node, listener(mix))]),
    statuses: mix => local(mix).retain(),
    updates: () => Promise.all(Array.from({ length: UPDATES_PER_BURST }, update)),
  }
  return { etcd: scope.broker, node, workerNode, operations, failure: failure.signal }
}

export async function bedConfiguration(scope: BedScope): Promise<object> {
  const auth = await writeAccess(
    scope.directory,
    1,
    101,
    ['fleet', 'devices', 'updates'].map(root => `pattern readwrite ${root}/#`),
  )
  // The longer lease keeps a slow machine from starting a failover.
  return { auth, sessions: { drainTimeoutMs: 0, failoverAfterMs: 10_000 } }
}

/** Starts a member with a listener for each transport. */
export async function startTlsMember(scope: BedScope, index: number, configuration: object) {
  const certificate = createCertificate(scope.directory)
  const [port = 0] = await freePorts(1)
  const mqtt = {
    listeners: [{ name: 'node-tls', host: '127.0.0.1', port, tls: { ...certificate, engine: 'node' } }],
  }
  const node = await startMember(scope, index, configuration, { certificate, mqtt })
  const tls = { certFile: certificate.certFile, keyExchange: 'X25519' } as const
  const listeners: Record<Transport, SocketOptions> = {
    tcp: { port: node.port },
    native: { ...tls, port: node.tlsPort ?? 0 },
    node: { ...tls, port },
  }
  return { node, listeners }
}

async function startNodes(scope: BedScope) {
  scope.progress('CPU costs: starting the nodes')
  const configuration = await bedConfiguration(scope)
  // The measured node starts second, so that it hosts a replica but is not the leader.
  const leader = await startMember(scope, 0, configuration, {})
  const { node, listeners } = await startTlsMember(scope, 1, configuration)
  const peers: [StartedNode, ...StartedNode[]] = [leader]
  while (peers.length < PEERS) peers.push(await startMember(scope, peers.length + 1, configuration, {}))
  const workerNode = await ownNode(scope, configuration, { id: 'workers', on: 'unpinned', workers: WORKERS })
  const adminUrls = [node, ...peers].map(({ adminUrl }) => adminUrl)
  for (const adminUrl of adminUrls) await untilInSync(adminUrl)
  await waitForCensus(scope, adminUrls)
  // A node that waits for a core handles more packets per turn, and would seem cheaper than it is.
  for (const { pid } of peers)
    setPriority(pid, Math.max(getPriority(), constants.priority.PRIORITY_BELOW_NORMAL))
  return { node, peers, workerNode, listeners }
}

/** Returns a function that returns the devices in turn. */
function cycle(devices: readonly Device[]): () => Device {
  let next = 0
  return () => devices[next++ % devices.length] as Device
}
