import { setTimeout as sleep } from 'node:timers/promises'
import { startHelper } from '../helper-process.ts'
import type { Measurement, RunContext, Scenario } from '../scenarios/scenario.ts'
import { scoped } from '../scope.ts'
import { siblingScript } from '../sibling-script.ts'
import type { TransportCodec, TransportApi } from './transport-process.ts'

const payloadBytes = 256

interface Rate {
  perSecond: number
  senderCores: number
  receiverCores: number
  /** CPU time per publication, both ends together. */
  cpuNs: number
}

/**
 * Measures a link between two fresh processes: the sender on the broker core and the receiver on the load core. Siblings
 * use Unix sockets, as the workers of one node do.
 */
async function rateOf(context: RunContext, codec: TransportCodec, areSiblings: boolean): Promise<Rate> {
  const { timing, directory } = context
  const script = siblingScript(import.meta.url, './transport-process')
  const sockets = areSiblings ? [directory] : []
  const sender = startHelper<TransportApi>(context, 'broker', script, ['sender', ...sockets])
  const receiver = startHelper<TransportApi>(context, 'load', script, ['receiver', ...sockets])
  const [from, to] = await Promise.all([sender.call('address'), receiver.call('address')])
  await Promise.all([sender.call('link', to), receiver.call('link', from)])
  await receiver.call('receive', codec)
  await sender.call('send', to.nodeId, payloadBytes, codec)
  await sleep(timing.warmupMs)
  const before = await Promise.all([sender.call('count'), receiver.call('count')])
  await sleep(timing.measureMs)
  const after = await Promise.all([sender.call('count'), receiver.call('count')])
  const seconds = (after[1].atMs - before[1].atMs) / 1000
  const publications = after[1].publications - before[1].publications
  const [senderSeconds, receiverSeconds] = [0, 1].map(
    end => (after[end]?.cpuSeconds ?? 0) - (before[end]?.cpuSeconds ?? 0),
  ) as [number, number]
  return {
    perSecond: publications / seconds,
    senderCores: senderSeconds / seconds,
    receiverCores: receiverSeconds / seconds,
    cpuNs: ((senderSeconds + receiverSeconds) / publications) * 1e9,
  }
}

async function measureLink(context: RunContext, areSiblings = false): Promise<Measurement> {
  const measure = (codec: TransportCodec) => scoped(context, scope => rateOf(scope, codec, areSiblings))
  const packets = await measure('packets')
  const frames = await measure('frames')
  const bare = await measure('none')
  const lone = await measure('lone')
  const echo = await measure('echo')
  return {
    metrics: {
      packetsPerSecond: packets.perSecond,
      framesPerSecond: frames.perSecond,
      framesWithoutCodec: bare.perSecond,
      senderCores: packets.senderCores,
      receiverCores: packets.receiverCores,
      frameCpu: bare.cpuNs,
      loneCpu: lone.cpuNs,
      echoCpu: echo.cpuNs,
    },
  }
}

const ways =
  `Publications of ${payloadBytes} B sent by one process and read by another: as plain packets, encoded ` +
  'individually, and as an undecoded frame; that frame also once per event loop turn and as a round trip; without ' +
  'clients or routing; one core each'

const link: Omit<Scenario, 'id' | 'title' | 'description' | 'measure'> = {
  group: 'mesh',
  metrics: [
    { key: 'packetsPerSecond', title: 'plain packets', unit: '/s', better: 'higher' },
    { key: 'framesPerSecond', title: 'encoded', unit: '/s', better: 'higher' },
    { key: 'framesWithoutCodec', title: 'undecoded frames', unit: '/s', better: 'higher' },
    { key: 'senderCores', title: 'sender', unit: 'cores' },
    { key: 'receiverCores', title: 'receiver', unit: 'cores' },
    { key: 'frameCpu', title: 'CPU per frame, both ends: batched', unit: 'ns', better: 'lower' },
    { key: 'loneCpu', title: 'one per turn', unit: 'ns', better: 'lower' },
    { key: 'echoCpu', title: 'round trip', unit: 'ns', better: 'lower' },
  ],
  against: 'own',
  contestant: 'two processes',
}

/** Scenarios for the raw throughput of a link, for each encoding of a publication. */
export const transportScenarios: readonly Scenario[] = [
  {
    ...link,
    id: 'mesh-transport',
    title: 'Raw link between nodes',
    description: `${ways}; over the mesh's libp2p streams`,
    measure: measureLink,
  },
  {
    ...link,
    id: 'mesh-siblings',
    title: 'Raw link between nodes of one machine',
    description: `${ways}; over their Unix sockets`,
    measure: context => measureLink(context, true),
  },
]
