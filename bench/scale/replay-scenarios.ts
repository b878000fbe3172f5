/** Subscriptions that each match a few of many retained messages. The topics are `plant/SITE/DEVICE/SENSOR`. */
import { isDeepStrictEqual } from 'node:util'
import type { FleetClient } from '../fleet/fleet-client.ts'
import { cpuSecondsDuring } from '../load/cpu-meter.ts'
import { type Scenario, withFlags } from '../scenarios/scenario.ts'
import { connectClient, ensure } from './clients.ts'
import { fill } from './retained-load.ts'

const SENSORS_PER_DEVICE = 5
const SITES = 100
const PAYLOAD_BYTES = 32
/** On one core, V8 needs several seconds of requests to optimize a broker's code. */
const WARMUP_MS = 4000

/** A topic filter, and the numbers of the topics that it matches. */
interface Lookup {
  filter: string
  topics: number[]
}

const range = (length: number) => Array.from({ length }, (_, index) => index)
const siteOf = (device: number) => device % SITES
const topicsOf = (device: number) =>
  range(SENSORS_PER_DEVICE).map(sensor => device * SENSORS_PER_DEVICE + sensor)
const payloadOf = (topic: number) => String(topic).padStart(PAYLOAD_BYTES, '0')

function messageOf(topic: number) {
  const device = Math.floor(topic / SENSORS_PER_DEVICE)
  return {
    topic: `plant/${siteOf(device)}/${device}/${topic % SENSORS_PER_DEVICE}`,
    payload: payloadOf(topic),
  }
}

function replayScenario(
  id: string,
  title: string,
  pattern: string,
  lookupOf: (device: number, devices: number) => Lookup,
): Scenario {
  return withFlags({ topics: 200_000 }, ({ topics }) => {
    const devices = Math.floor(topics / SENSORS_PER_DEVICE)
    const stored = devices * SENSORS_PER_DEVICE
    return {
      id,
      title,
      group: 'replay',
      description:
        `${stored} retained messages of ${PAYLOAD_BYTES} B; one client repeatedly subscribes to ${pattern} at QoS 0, ` +
        `receives ${lookupOf(0, devices).topics.length} of them, and unsubscribes`,
      metrics: [
        { key: 'cpuUs', title: 'CPU per subscription', unit: 'µs', better: 'lower' },
        { key: 'subscriptions', title: 'subscriptions', unit: '' },
        { key: 'messages', title: 'messages', unit: '' },
      ],
      against: 'brokers',
      tuneFor: 'latency',
      needs: { version: 5, qos: 1, retained: true },
      async measure(context) {
        const { broker, timing, progress } = context
        const client = await connectClient({ port: broker.port }, 'reader')
        await fill(context, client, 0, stored, messageOf)
        progress('subscribing')
        let nextDevice = 0
        const replayFor = async (durationMs: number) => {
          const endMs = performance.now() + durationMs
          const counts = { subscriptions: 0, messages: 0 }
          const cpuSeconds = await cpuSecondsDuring([broker], async () => {
            do {
              const lookup = lookupOf(nextDevice++ % devices, devices)
              await replay(client, lookup)
              counts.subscriptions++
              counts.messages += lookup.topics.length
            } while (performance.now() < endMs)
          })
          return { cpuUs: (1e6 * cpuSeconds) / counts.subscriptions, ...counts }
        }
        await replayFor(WARMUP_MS)
        return { metrics: await replayFor(timing.measureMs) }
      },
    }
  })
}

/** Fails the run if a message is missing or wrong. A surplus message fails the client's next replay. */
async function replay(client: FleetClient, { filter, topics }: Lookup): Promise<void> {
  ensure(await client.subscribe([filter], 0), `the subscription to ${filter} was refused`)
  const payloads: string[] = []
  while (payloads.length < topics.length) {
    const payload = await client.receive()
    ensure(payload !== undefined, `${filter} got ${payloads.length} of ${topics.length} retained messages`)
    payloads.push(payload)
  }
  const isExact = isDeepStrictEqual(new Set(payloads), new Set(topics.map(payloadOf)))
  ensure(isExact, `${filter} got a wrong or duplicated retained message`)
  ensure(await client.unsubscribe(filter), `UNSUBSCRIBE from ${filter} was refused`)
}

export const replayScenarios: readonly Scenario[] = [
  replayScenario('replay-device', 'Retained messages of one device', 'plant/SITE/DEVICE/#', device => ({
    filter: `plant/${siteOf(device)}/${device}/#`,
    topics: topicsOf(device),
  })),
  replayScenario(
    'replay-any-site',
    'Retained messages of one device, at any site',
    'plant/+/DEVICE/+',
    device => ({
      filter: `plant/+/${device}/+`,
      topics: topicsOf(device),
    }),
  ),
  replayScenario(
    'replay-site',
    'One retained message of each device at a site',
    'plant/SITE/+/0',
    (device, devices) => {
      const site = siteOf(device)
      const devicesAtSite = range(Math.ceil((devices - site) / SITES)).map(index => site + index * SITES)
      return { filter: `plant/${site}/+/0`, topics: devicesAtSite.map(each => each * SENSORS_PER_DEVICE) }
    },
  ),
]
