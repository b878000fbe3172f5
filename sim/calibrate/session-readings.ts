import { setTimeout as sleep } from 'node:timers/promises'
import { createHash, randomFillSync } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { AcknowledgementCounter } from '../../bench/load/acknowledgement-counter.ts'
import { connectMany, forEachConcurrently } from '../../bench/load/connect-many.ts'
import { LoadConnection, type LoadConnectionOptions } from '../../bench/load/load-connection.ts'
import { disconnectPacket } from '../../bench/load/mqtt-packets.ts'
import { PublishBatch, stampBytes } from '../../bench/load/publish-batch.ts'
import type { StartedNode } from '../../bench/peers/grapevine.ts'
import { repeated, sized, type Lab } from './lab.ts'
import { withPair, type Pair } from './node-pair.ts'
import type { Reading } from './reading.ts'
import { lineThrough } from './regression.ts'
import { settledRss } from './settled-rss.ts'

/** Persistent clients connect in groups of this size and stay connected. */
const GROUP_SIZE = 1500
const GROUPS = 4
const MORE_SUBSCRIPTIONS = 10
/** A long batch interval for subscription changes, so that their propagation barely affects the measurement. */
const BATCH_INTERVAL_MS = 200
/** Enough to outgrow the free pages that the process keeps. */
const QUEUES = 1000
/** Fewer than `limits.queueWindow`, so that all stay in memory. */
const QUEUED_EACH = 300
const QUEUED_BYTES = 256
/** Maximum unacknowledged PUBLISH packets while the queues are filled. */
const WINDOW = 100

/** Measures session costs on a node joined to etcd: disk and queue memory. */
export async function readSessions(lab: Lab): Promise<Reading[]> {
  const kept = await repeated(lab, async round => {
    lab.progress(`session storage, run ${round + 1} of ${lab.repetitions}`)
    const keep = ({ nodes: [node] }: Pair) => bytesOnDisk(lab, node)
    return withPair(lab, 'local', keep, { batchIntervalMs: BATCH_INTERVAL_MS, replicationFactor: 1 })
  })
  const crowds = `${sized(lab, GROUP_SIZE) * GROUPS} clients in ${GROUPS} groups, by regression`
  return [
    {
      name: 'node.bytesPerQueuedMessage',
      runs: kept.map(({ memoryPerQueued }) => memoryPerQueued),
      how:
        `resident memory with ${sized(lab, QUEUES)} queues of ${QUEUED_EACH} messages of ${QUEUED_BYTES} B, ` +
        'excluding payloads',
    },
    {
      name: 'disk.bytesPerSession',
      runs: kept.map(({ perSession }) => perSession),
      how: `data directory with ${crowds}`,
    },
    {
      name: 'disk.bytesPerSubscription',
      runs: kept.map(({ perSubscription }) => perSubscription),
      how: `the same sessions, ${MORE_SUBSCRIPTIONS} more subscriptions each`,
    },
    {
      name: 'disk.bytesPerQueuedMessage',
      runs: kept.map(({ perQueued }) => perQueued),
      how: `${sized(lab, QUEUES)} queues of ${QUEUED_EACH} messages at QoS 1 that do not compress`,
    },
  ]
}

async function bytesOnDisk(lab: Lab, node: StartedNode) {
  const client = clientsOf(node, { cleanSession: false })
  const sessions: [count: number, bytes: number][] = [[0, await settledDirectoryBytes(node)]]
  const connections: LoadConnection[] = []
  for (let crowd = 0; crowd < GROUPS; crowd++) {
    connections.push(
      ...(await connectMany(sized(lab, GROUP_SIZE), client(`kept-${crowd}`), subscribeOnce(`kept-${crowd}`))),
    )
    sessions.push([connections.length, await settledDirectoryBytes(node)])
  }
  const [, before] = sessions.at(-1) ?? [0, Number.NaN]
  await subscribeMore(connections)
  const after = await settledDirectoryBytes(node)
  await Promise.all(connections.map(connection => connection.close(disconnectPacket)))
  const withoutQueues = await settledDirectoryBytes(node)
  const [memoryBefore = Number.NaN] = await settledRss([node])
  const subscribers = await fillQueues(lab, node)
  const queued = subscribers.length * QUEUED_EACH
  const [memoryAfter = Number.NaN] = await settledRss([node])
  await Promise.all(subscribers.map(connection => connection.close(disconnectPacket)))
  return {
    perSession: lineThrough(sessions).slope,
    perSubscription: (after - before) / (connections.length * MORE_SUBSCRIPTIONS),
    memoryPerQueued: (memoryAfter - memoryBefore) / queued - QUEUED_BYTES,
    perQueued: ((await settledDirectoryBytes(node)) - withoutQueues) / queued,
  }
}

/** Publishes QoS 1 messages to clients that never acknowledge, and returns those. An offline client's messages would be only on disk. */
async function fillQueues(lab: Lab, node: StartedNode): Promise<LoadConnection[]> {
  const crowd = 'queued'
  const queues = sized(lab, QUEUES)
  const subscribers = await connectMany(
    queues,
    clientsOf(node, { cleanSession: false })(crowd),
    (connection, index) => connection.subscribe(filterOf(crowd, index), 1),
  )
  const publisher = await LoadConnection.open(clientsOf(node, { cleanSession: true })('publisher')(0))
  const acknowledged = new AcknowledgementCounter(publisher)
  for (let queue = 0; queue < queues; queue++) {
    const batch = new PublishBatch({
      version: 4,
      topic: filterOf(crowd, queue),
      qos: 1,
      payloadBytes: QUEUED_BYTES,
      publisher: queue,
      capacity: WINDOW,
    })
    for (let sequence = 0; sequence < QUEUED_EACH; sequence += WINDOW) {
      const packets = batch.fill(WINDOW, sequence, 0, 0)
      for (let end = batch.packetBytes; end <= packets.length; end += batch.packetBytes)
        randomFillSync(packets, end - QUEUED_BYTES + stampBytes, QUEUED_BYTES - stampBytes)
      publisher.write(packets)
      await acknowledged.next(WINDOW, () => undefined)
    }
  }
  await publisher.close(disconnectPacket)
  return subscribers
}

/** Returns a filter whose 16-character device id is as incompressible as a real one. */
function filterOf(crowd: string, index: number): string {
  const device = createHash('sha1').update(`${crowd} ${index}`).digest('hex').slice(0, 16)
  return `site/${device}/state/val`
}

export function subscribeOnce(crowd: string) {
  return (connection: LoadConnection, index: number) => connection.subscribe(filterOf(crowd, index), 0)
}

async function subscribeMore(connections: readonly LoadConnection[]): Promise<void> {
  await forEachConcurrently(connections.length, async index => {
    for (let i = 0; i < MORE_SUBSCRIPTIONS; i++)
      await connections[index]?.subscribe(filterOf(`more-${i}`, 1_000_000 + index), 0)
  })
}

/** Returns a factory of connection options, by group name and client index. Connection faults are ignored. */
export function clientsOf({ port }: StartedNode, { cleanSession }: { cleanSession: boolean }) {
  return (crowd: string) =>
    (index: number): LoadConnectionOptions => ({
      port,
      version: 4,
      cleanSession,
      payloadBytes: QUEUED_BYTES,
      onFault: () => {},
      clientId: `calibrate-${crowd}-${index}`,
    })
}

/** Returns the size of a node's data directory once it stops changing, or after 20 samples. */
async function settledDirectoryBytes({ dataDir }: StartedNode): Promise<number> {
  let last = -1
  for (let look = 0; look < 20; look++) {
    const now = directoryBytes(dataDir)
    if (now === last) break
    last = now
    await sleep(300)
  }
  return last
}

function directoryBytes(directory: string): number {
  let bytes = 0
  for (const entry of readdirSync(directory, { withFileTypes: true, recursive: true })) {
    if (!entry.isFile()) continue
    // LevelDB removes files at any time.
    bytes += statSync(join(entry.parentPath, entry.name), { throwIfNoEntry: false })?.size ?? 0
  }
  return bytes
}
