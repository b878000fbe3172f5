/** Clients that write and read the retained status of numbered devices. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { FleetClient } from '../fleet/fleet-client.ts'
import type { SocketOptions } from '../load/load-socket.ts'
import type { RunContext } from '../scenarios/scenario.ts'
import { connectClient, ensure } from './clients.ts'

const fillBatch = 100
const progressEvery = 50_000
const readTimeoutMs = 60_000

const topicOf = (device: number) => `fleet/device-${device}/status`
const payloadOf = (device: number) => String(device).padStart(100, '0')
const statusOf = (device: number) => ({ topic: topicOf(device), payload: payloadOf(device) })

export async function publishStatus(
  client: FleetClient,
  devices: readonly number[],
  retain = true,
  messageOf = statusOf,
): Promise<void> {
  const messages = devices.map(device => ({ ...messageOf(device), retain }))
  ensure(await client.publishBatch(messages), 'a status message was refused or not acknowledged')
}

/** Publishes the status of the devices from `first` up to, but excluding, `end`. `messageOf` replaces the default status. */
export async function fill(
  { progress }: RunContext,
  writer: FleetClient,
  first: number,
  end: number,
  messageOf = statusOf,
): Promise<void> {
  for (let next = first; next < end; next += fillBatch) {
    if ((next - first) % progressEvery === 0) progress(`published ${next} topics`)
    const devices = Array.from({ length: Math.min(fillBatch, end - next) }, (_, i) => next + i)
    await publishStatus(writer, devices, true, messageOf)
  }
}

/** Calls `step` every `intervalMs` while `shouldRun` is true, catching up after a slow step. */
export async function paced(
  intervalMs: number,
  shouldRun: (step: number) => boolean,
  step: (step: number) => Promise<void>,
): Promise<void> {
  for (let count = 0, dueAt = performance.now(); shouldRun(count); count++, dueAt += intervalMs) {
    const waitMs = dueAt - performance.now()
    if (waitMs > 0) await sleep(waitMs)
    await step(count)
  }
}

/** Subscribes `reader` to all topics. Returns the longest wait of another client for a PINGRESP until `isDone`. */
export async function stallOfSubscription(
  node: SocketOptions,
  reader: FleetClient,
  qos: 0 | 1,
  isDone: () => boolean,
): Promise<number> {
  const bystander = await connectClient(node, 'bystander')
  const subscribed = reader.subscribe(['fleet/+/status'], qos)
  let longestMs = 0
  do {
    const sentAt = performance.now()
    ensure(await bystander.ping(), 'a PINGREQ got no response')
    longestMs = Math.max(longestMs, performance.now() - sentAt)
    await sleep(50)
  } while (!isDone())
  ensure(await subscribed, 'the subscription was refused')
  await Promise.all([reader.disconnect(), bystander.disconnect()])
  return longestMs
}

/** Fails the run unless every topic arrives once, with its own payload. Returns the longest stall of another client. */
export async function readAll(
  { progress }: RunContext,
  node: SocketOptions,
  topics: number,
): Promise<number> {
  const reader = await connectClient(node, 'reader')
  const counts = new Uint8Array(topics)
  let [received, receivedAt] = [0, performance.now()]
  reader.onMessage = (topic, payload) => {
    const device = Number(payload)
    if (topic === topicOf(device) && payload === payloadOf(device)) counts[device]!++
    if (++received % progressEvery === 0) progress(`read ${received} topics`)
    receivedAt = performance.now()
  }
  const isDone = () => received >= topics || performance.now() - receivedAt > readTimeoutMs
  const stallMs = await stallOfSubscription(node, reader, 0, isDone)
  const wrong = counts.filter(count => count !== 1).length
  ensure(wrong === 0, `${wrong} retained messages were missing, wrong or duplicated`)
  return stallMs
}
