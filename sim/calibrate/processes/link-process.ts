/**
 * A process that runs libp2p hosts with mesh links and gossip, but no broker. link-readings.ts starts it with a host
 * count and a name prefix. The hosts have no peers until a `link` request.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { helperLogger as logger, serve } from '../../../bench/helper-process.ts'
import { encodeDeltas, ExactChanges, decodeDelta } from '../../../gossip/wire/delta-codec.ts'
import { gossipsubService, GossipsubGossip } from '../../../gossip/gossipsub-adapter.ts'
import type { PeerAddress } from '../../../core/ports/peer-transport.ts'
import { generateHostKey, openHostKey } from '../../../src/mesh/host-key.ts'
import { Libp2pPeerTransport } from '../../../src/mesh/libp2p-peer-transport.ts'
import { createMeshHost } from '../../../src/mesh/mesh-host.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'

const [countText = '1', name = ''] = process.argv.slice(2)
const cluster = 'calibrate'

export type LinkRequest =
  /** The first host publishes gossip messages at a steady rate. */
  | { kind: 'gossip'; perSecond: number; forMs: number }
  /** The first host sends frames to each of `to` at a steady rate, or floods `to[0]` if `perSecond` is null. */
  | { kind: 'frames'; to: string[]; bytes: number; perSecond: number | null; forMs: number }

/** A message's number and timestamp, in µs of a clock shared by all processes on the machine. */
export type Seen = [number: number, atUs: number]

export interface LinkMeasurements {
  readonly atUs: number
  readonly cpuUs: number
  readonly sent: Seen[]
  /** Messages and frames received by all hosts of the process. */
  readonly received: Seen[]
  readonly receivedBytes: number
}

interface Host {
  readonly nodeId: string
  readonly transport: Libp2pPeerTransport
  readonly gossip: GossipsubGossip
}

let sent: Seen[] = []
let received: Seen[] = []
let receivedBytes = 0
let messages = 0
let frames = 0

function nowUs(): number {
  return Number(process.hrtime.bigint() / 1000n)
}

async function openHost(nodeId: string): Promise<Host> {
  const host = await createMeshHost({
    privateKey: openHostKey(await generateHostKey()),
    listenHost: '127.0.0.1',
    listenPort: 0,
    pubsub: gossipsubService(cluster),
    logger,
  })
  const transport = await Libp2pPeerTransport.create(
    { host, clock: new SystemClock(), random: new SystemRandom(), logger },
    { cluster },
  )
  transport.start(nodeId, 1)
  const gossip = new GossipsubGossip(host.pubsub, cluster)
  gossip.onMessage(message => {
    const delta = decodeDelta(message)
    if (delta === undefined) throw new Error('a gossip message could not be decoded')
    received.push([delta.firstSequence, nowUs()])
  })
  transport.onFrame('forward', (_from, frame) => {
    receivedBytes += frame.length
    received.push([new DataView(frame.buffer, frame.byteOffset).getUint32(0), nowUs()])
  })
  return { nodeId, transport, gossip }
}

const hosts = await Promise.all(
  Array.from({ length: Number(countText) }, (_, index) => openHost(`${name}-${index}`)),
)

async function link(peers: readonly PeerAddress[]): Promise<void> {
  for (const { transport } of hosts) transport.setMembers(peers)
  const areUp = (): boolean =>
    hosts.every(({ transport }) => peers.every(({ nodeId }) => transport.isUp(nodeId)))
  while (!areUp()) await sleep(10)
}

/** Calls `send` at a steady rate. Timers have millisecond resolution, so overdue calls are made without waiting. */
async function paced(perSecond: number, forMs: number, send: () => void): Promise<void> {
  const startMs = performance.now()
  const count = Math.floor((perSecond * forMs) / 1000)
  for (let i = 0; i < count; i++) {
    const waitMs = startMs + (i * 1000) / perSecond - performance.now()
    if (waitMs > 0) await sleep(waitMs)
    send()
  }
  const restMs = startMs + forMs - performance.now()
  if (restMs > 0) await sleep(restMs)
}

function publish({ nodeId, gossip }: Host): void {
  const sequence = ++messages
  const exact = new ExactChanges()
  exact.added(sequence, sequence)
  const delta = { nodeId, incarnation: 1, firstSequence: sequence, generation: 1, exact, patterns: [] }
  for (const message of encodeDeltas(delta)) {
    sent.push([sequence, nowUs()])
    gossip.publish(message)
  }
}

function frameOf(bytes: number): Uint8Array {
  const frame = new Uint8Array(bytes)
  new DataView(frame.buffer).setUint32(0, ++frames)
  return frame
}

/** Sends frames as fast as the link accepts them, waiting for a drain when the peer's queue is full. */
async function flood({ transport }: Host, to: string, bytes: number, forMs: number): Promise<void> {
  const endMs = performance.now() + forMs
  let resume = (): void => {}
  transport.onDrain(() => resume())
  while (performance.now() < endMs) {
    if (transport.send(to, 'forward', frameOf(bytes))) {
      if (frames % 64 === 0) await new Promise(resolve => setImmediate(resolve))
    } else {
      await new Promise<void>(resolve => (resume = resolve))
    }
  }
}

/** Returns what was sent (except by a flood) and received since the last call, and the total CPU time. */
function take(): LinkMeasurements {
  const { user, system } = process.cpuUsage()
  const taken = { atUs: nowUs(), cpuUs: user + system, sent, received, receivedBytes }
  sent = []
  received = []
  receivedBytes = 0
  return taken
}

function send(request: LinkRequest): Promise<void> {
  const first = hosts[0]!
  if (request.kind === 'gossip') return paced(request.perSecond, request.forMs, () => publish(first))
  const { to, bytes, perSecond, forMs } = request
  if (perSecond === null) return flood(first, to[0] ?? '', bytes, forMs)
  return paced(perSecond, forMs, () => {
    const frame = frameOf(bytes)
    sent.push([frames, nowUs()])
    for (const nodeId of to) first.transport.send(nodeId, 'forward', frame)
  })
}

const api = {
  addresses: () => hosts.map(({ nodeId, transport }) => ({ nodeId, incarnation: 1, ...transport.self })),
  link,
  send,
  take,
}
export type LinkApi = typeof api
serve(api)
