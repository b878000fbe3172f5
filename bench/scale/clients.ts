/** Client actions that fail the run if the broker refuses them. Connections that stay open end when their broker stops. */
import { FleetClient, type FleetClientOptions } from '../fleet/fleet-client.ts'
import { forEachConcurrently } from '../load/connect-many.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import { RunFailure } from '../scope.ts'

/** Time for a broker to release temporary memory before a sample. */
export const memorySettleMs = 20_000

export function ensure(condition: boolean, failure: string): asserts condition {
  if (!condition) throw new RunFailure(failure)
}

/** Connects with a clean session, unless `options` says otherwise. */
export async function connectClient(
  options: SocketOptions & FleetClientOptions,
  id: string,
): Promise<FleetClient> {
  const client = await FleetClient.connect(options.port, id, { cleanSession: true, ...options })
  ensure(client !== undefined, `${id} could not connect`)
  return client
}

/** Connects `count` devices, numbered from `first`. Each subscribes, sends itself a message of 256 B, and stays connected. */
export async function connectActiveDevices(
  target: SocketOptions,
  first: number,
  count: number,
): Promise<FleetClient[]> {
  return forEachConcurrently(count, i => connectActiveDevice(target, first + i))
}

async function connectActiveDevice(target: SocketOptions, device: number): Promise<FleetClient> {
  const client = await connectClient(target, `device-${device}`)
  const [topic, payload] = [`fleet/${device}`, 'x'.repeat(256)]
  const isSent = (await client.subscribe([topic])) && (await client.publish(topic, payload))
  ensure(isSent && (await client.receive()) === payload, `device ${device} did not receive its message`)
  return client
}

/** Connects with a persistent session and disconnects. A new session gets ten subscriptions. Returns true if the session existed. */
export async function visit(target: SocketOptions, device: number): Promise<boolean> {
  const client = await connectClient({ ...target, cleanSession: false }, `device-${device}`)
  const filters = Array.from({ length: 10 }, (_, i) => `fleet/${device}/command/${i}`)
  ensure(client.isSessionPresent || (await client.subscribe(filters)), `device ${device} could not subscribe`)
  await client.disconnect()
  return client.isSessionPresent
}

/** Returns the sum of the samples of a metric, from the Prometheus endpoint of a node or etcd. */
export async function readMetric(url: string, name: string): Promise<number> {
  const text = await (await fetch(`${url}/metrics`)).text()
  const samples = [...text.matchAll(new RegExp(`^${name}(?:\\{.*\\})? (\\S+)$`, 'gm'))]
  ensure(samples.length > 0, `${url} has no metric ${name}`)
  return samples.reduce((sum, [, value]) => sum + Number(value), 0)
}

/** True if only one of the node's workers has a retained index. */
export async function sharesIndex(adminUrl: string): Promise<boolean> {
  return (await readMetric(adminUrl, 'grapevine_retained_own_index')) === 1
}
