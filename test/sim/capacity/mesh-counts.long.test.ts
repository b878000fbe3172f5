/**
 * Compares the model's frames, writes and bytes per operation with the metrics of a real cluster. Operations run one at a time, so that
 * the speed of the machine does not decide which frames share a commit or a write.
 */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { startSettledCluster } from '../../../bench/mesh/linked-nodes.ts'
import type { StartedNode } from '../../../bench/peers/grapevine.ts'
import { readMetric } from '../../../bench/scale/clients.ts'
import { lookForEtcd } from '../../../sim/calibrate/calibrate.ts'
import { ACK_DELAY_MS, Device } from '../../../sim/calibrate/cpu/device.ts'
import { memberRatesOf, type Mix } from '../../../sim/calibrate/cpu/mixes.ts'
import { openLab } from '../../../sim/calibrate/lab.ts'
import { withEtcd } from '../../../sim/calibrate/store-readings.ts'
import { deviceTopic } from '../../../sim/capacity/filter-names.ts'
import type { MemberRates } from '../../../sim/capacity/member-rates.ts'
import { meshLoad, total } from '../../../sim/capacity/mesh-load.ts'
import { payloadBytesOf, replicasAmong } from '../../../sim/capacity/replication-load.ts'
import { BATCH_INTERVAL_MS } from '../../../routing/retained/batch-sender.ts'
import { encodeRetainedFrame } from '../../../routing/wire/retained-frame-codec.ts'
import { LAZY_WRITE_MS } from '../../../src/storage/lingering-store.ts'
import { encodeControl } from '../../../src/storage/replication/replication-frames.ts'

const NODES = 4
const DEVICES = 20
/** A rate per second at which the model batches nothing. */
const RARE = 1e-3
const configuration = {
  sessions: { drainTimeoutMs: 0, failoverAfterMs: 30_000 },
  routing: { digestIntervalMs: 3_600_000 },
  retained: { digestIntervalMs: 3_600_000 },
}

type Counts = Record<'frames' | 'writes' | 'bytes', number>

function ratesOf(mix: Omit<Mix, 'title'>, more: Partial<MemberRates> = {}): MemberRates {
  return { ...memberRatesOf({ title: '', ...mix }, 1), remotePeers: NODES - 1, hostedShare: 1, ...more }
}

/** Returns the cluster's counts per operation, if each member has `perSecond` of them. */
function modelled(rates: MemberRates, perSecond = RARE): Counts {
  const { digests: _, ...loads } = meshLoad(rates)
  const { frames, remoteWrites, bytes } = total(Object.values(loads))
  return { frames: frames / perSecond, writes: remoteWrites / perSecond, bytes: bytes / perSecond }
}

/** What a node causes each second, whatever the load: a heartbeat to each replica host, and a clock probe with its reply. */
const periodicFrames = [
  ...Array.from({ length: replicasAmong(NODES) }, () =>
    encodeControl({ type: 'beat', lineMs: 0, written: 0 }),
  ),
  encodeRetainedFrame({ type: 'clockProbe', sentAtMs: 0 }),
  encodeRetainedFrame({ type: 'clockReply', sentAtMs: 0, systemMs: 0, confirmed: { wallMs: 0, ageMs: 0 } }),
]

/** Returns the cluster's totals, less the periodic frames. */
async function totals(nodes: readonly StartedNode[]): Promise<Counts> {
  const pages = await Promise.all(
    nodes.map(async ({ adminUrl }) => (await fetch(`${adminUrl}/metrics`)).text()),
  )
  const sum = (name: string): number =>
    [...pages.join('\n').matchAll(new RegExp(`^grapevine_mesh_${name}_total\\S* (\\S+)$`, 'gm'))].reduce(
      (all, [, value]) => all + Number(value),
      0,
    )
  const nodeSeconds = (NODES * performance.now()) / 1000
  return {
    frames: sum('sent_frames') - nodeSeconds * periodicFrames.length,
    writes: sum('writes') - nodeSeconds * periodicFrames.length,
    bytes: sum('sent_bytes') - nodeSeconds * Buffer.concat(periodicFrames).length,
  }
}

/** Waits until the device's node has run the timers that were due. */
async function settle(device: Device): Promise<void> {
  for (const delayMs of [ACK_DELAY_MS + 10, LAZY_WRITE_MS + 10, 10]) {
    await sleep(delayMs)
    await device.roundTrip()
  }
}

describe('the capacity model and a real cluster', () => {
  it('agree within 10 % on the frames, writes and bytes of each operation', async function () {
    if ('missing' in lookForEtcd()) this.skip()
    const lab = openLab({ repetitions: 1, signal: new AbortController().signal, progress: () => {} })
    await withEtcd({ ...lab, cores: null }, async (broker, scope) => {
      const nodes = await startSettledCluster({ ...scope, broker }, NODES, configuration)
      const [home, other] = nodes
      const connect = (number: number, { port }: StartedNode, hasWill = false) =>
        Device.connect(number, { port, hasWill, onFault: () => {} })
      const devices = await Promise.all(Array.from({ length: DEVICES }, (_, number) => connect(number, home)))
      const [observer, sender] = [await connect(DEVICES, home), await connect(DEVICES + 1, other)]
      const disagreements: string[] = []
      const compare = async (
        title: string,
        operation: (device: Device) => Promise<void>,
        model: (perSecond: number) => Counts,
        repeats = 1,
      ) => {
        await sleep(1000)
        const [before, startMs] = [await totals(nodes), performance.now()]
        for (const device of devices) {
          for (let repeat = 0; repeat < repeats; repeat++) await operation(device)
          await settle(observer)
        }
        const expected = model((1000 * repeats * DEVICES) / (performance.now() - startMs))
        await sleep(BATCH_INTERVAL_MS)
        const after = await totals(nodes)
        for (const count of ['frames', 'writes', 'bytes'] as const) {
          const real = (after[count] - before[count]) / DEVICES / repeats
          if (!(Math.abs(expected[count] / real - 1) <= 0.1))
            disagreements.push(
              `${title}: ${expected[count].toFixed(1)} ${count} in the model, ${real.toFixed(1)} counted`,
            )
        }
      }
      const reconnect =
        (node: StartedNode, hasWill = false) =>
        async (device: Device) => {
          await device.disconnect()
          await settle(observer)
          devices[device.number] = await connect(device.number, node, hasWill)
        }
      const migrate = (from: StartedNode, to: StartedNode) => async (device: Device) => {
        const subscriptions = () => readMetric(from.adminUrl, 'grapevine_routing_local_subscriptions')
        const before = await subscriptions()
        await reconnect(to)(device)
        do await sleep(250)
        while ((await subscriptions()) >= before)
      }
      const payloadBytes = payloadBytesOf(ratesOf({ rates: {} }))
      const sendQos0 = async ({ number }: Device) => {
        await sender.send(number, 0, payloadBytes)
        await sender.roundTrip()
      }

      await compare(
        'QoS 0 message',
        sendQos0,
        () => modelled(ratesOf({ rates: { forwarded: RARE }, qos: 0 })),
        10,
      )
      await compare(
        'stored QoS 1 message',
        ({ number }) => sender.send(number, 1, payloadBytes),
        () => modelled(ratesOf({ rates: { forwarded: RARE } })),
      )
      await compare('reconnect', reconnect(home), () => modelled(ratesOf({ rates: { reconnects: RARE } })))
      for (const device of devices) devices[device.number] = await connect(device.number, home, true)
      await compare('reconnect with a will', reconnect(home, true), () =>
        modelled(ratesOf({ rates: { reconnects: RARE }, hasWills: true })),
      )
      await compare(
        'SUBSCRIBE',
        ({ number, connection }) => connection.subscribe(deviceTopic(number, 'more'), 1),
        () => modelled(ratesOf({ rates: {} }, { subscribes: RARE, changes: RARE })),
      )
      for (const { number } of devices) devices[number] = await connect(number, home)
      // A session takes along one watermark for each member that has sent its owner a message.
      for (const node of nodes)
        await (await connect(DEVICES + 2 + nodes.indexOf(node), node)).send(observer.number, 1, payloadBytes)
      await compare('migration', migrate(home, other), () =>
        modelled(ratesOf({ rates: { moves: RARE } }, { publishes: RARE })),
      )
      let topics = 0
      await compare(
        'retained message',
        () => sender.retain(deviceTopic(topics++, 'state')),
        statuses => modelled(ratesOf({ rates: { statuses } }), statuses),
        20,
      )
      assert.deepEqual(disagreements, [])
    })
  })
})
