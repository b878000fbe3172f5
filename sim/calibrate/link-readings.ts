import { setTimeout as sleep } from 'node:timers/promises'
import { type Helper, startHelper } from '../../bench/helper-process.ts'
import { scoped } from '../../bench/scope.ts'
import { siblingScript } from '../../bench/sibling-script.ts'
import { repeated, type Lab } from './lab.ts'
import type { LinkRequest, LinkApi } from './processes/link-process.ts'
import type { Reading } from './reading.ts'
import { lineThrough } from './regression.ts'
import { percentile } from '../../bench/report/statistics.ts'

/** The measured message rates, per second, from idle up to the cluster's gossip rate limit. */
const RATES = [0, 50, 100] as const
const NEIGHBOURS = [1, 6, 12] as const
const WARM_UP_RATE = 1500
const SMALL_FRAME_BYTES = 300
const LARGE_FRAME_BYTES = 64 * 1024

type LinkWorker = Helper<LinkApi>

/** A star topology: one host in its own process, and neighbours in another process that are linked only to it. */
interface Star {
  readonly centre: LinkWorker
  readonly neighbours: LinkWorker
  readonly neighbourIds: readonly string[]
}

async function withStar<T>(lab: Lab, count: number, use: (star: Star) => Promise<T>): Promise<T> {
  const script = siblingScript(import.meta.url, './processes/link-process')
  return scoped(lab, async scope => {
    const centre = startHelper<LinkApi>(scope, 'broker', script, [1, 'centre'])
    const neighbours = startHelper<LinkApi>(scope, 'load', script, [count, 'neighbour'])
    const [inside, outside] = [await centre.call('addresses'), await neighbours.call('addresses')]
    await Promise.all([centre.call('link', outside), neighbours.call('link', inside)])
    // Wait for two heartbeats, so that gossipsub forms the topic's mesh.
    await sleep(6500)
    return await use({ centre, neighbours, neighbourIds: outside.map(({ nodeId }) => nodeId) })
  })
}

interface Load {
  /** Messages or frames sent per second to each neighbour; 0 for a flood. */
  readonly sentPerSecond: number
  /** CPU µs per second. */
  readonly centreCpu: number
  /** CPU µs per second. */
  readonly neighboursCpu: number
  readonly receivedBytesPerSecond: number
  readonly delaysMs: readonly number[]
}

/** Runs one request on the centre host, and measures both processes until 50 ms after it completes. */
async function loadOf({ centre, neighbours }: Star, request: LinkRequest): Promise<Load> {
  const before = [await centre.call('take'), await neighbours.call('take')] as const
  await centre.call('send', request)
  await sleep(50)
  const after = [await centre.call('take'), await neighbours.call('take')] as const
  const seconds = (after[0].atUs - before[0].atUs) / 1e6
  const sentAt = new Map(after[0].sent)
  return {
    sentPerSecond: after[0].sent.length / seconds,
    centreCpu: (after[0].cpuUs - before[0].cpuUs) / seconds,
    neighboursCpu: (after[1].cpuUs - before[1].cpuUs) / seconds,
    receivedBytesPerSecond: after[1].receivedBytes / seconds,
    delaysMs: after[1].received.flatMap(([number, atUs]) => {
      const from = sentAt.get(number)
      return from === undefined ? [] : [(atUs - from) / 1000]
    }),
  }
}

/** Measures the cost of mesh links and gossip on otherwise idle hosts. */
export async function readLinks(lab: Lab): Promise<Reading[]> {
  const gossip = await repeated(lab, round => starRun(lab, 'gossip', round))
  const frames = await repeated(lab, round => starRun(lab, 'frames', round))
  const rates = RATES.filter(rate => rate > 0).join(' and ')
  const by =
    `1 host to ${NEIGHBOURS.join(', ')} neighbours in one process, ${rates} messages/s, by regression over the ` +
    'neighbour count'
  const hops = (runs: readonly StarRun[], percent: number) => runs.map(run => percentile(run.hops, percent))
  const alone = 'two hosts in two processes, 50 messages/s'
  return [
    { name: 'gossip.hopMsP50', runs: hops(gossip, 50), how: alone },
    { name: 'gossip.hopMsP99', runs: hops(gossip, 99), how: alone },
    // Signing varies by more than one send costs. A send costs at least as much as a frame.
    {
      name: 'gossip.cpuUsPerSend',
      runs: gossip.map(({ perSend }, run) => Math.max(perSend, frames[run]?.perSend ?? 0)),
      how: by,
    },
    { name: 'gossip.cpuUsPerReceive', runs: gossip.map(({ perReceive }) => perReceive), how: by },
    { name: 'stream.hopMsP50', runs: hops(frames, 50), how: alone },
    { name: 'stream.hopMsP99', runs: hops(frames, 99), how: alone },
    {
      name: 'stream.cpuUsPerFrame',
      runs: frames.map(({ perSend, perReceive }) => (perSend + perReceive) / 2),
      how: `frames of ${SMALL_FRAME_BYTES} B, ${by}, mean of both ends`,
    },
    {
      name: 'node.cpuUsPerWake',
      runs: frames.map(({ perWake }) => perWake),
      how: 'the same frames at the receivers, extrapolated to zero neighbours',
    },
    {
      name: 'stream.megabytesPerSecond',
      runs: await repeated(lab, () => megabytesPerSecond(lab)),
      how: 'frames of 64 KiB at the link’s maximum rate, each end on its own core',
    },
  ]
}

/** The `per…` fields are CPU costs in µs. `hops` holds the one-way latencies between two hosts, in ms. */
interface StarRun {
  readonly hops: readonly number[]
  readonly perSend: number
  readonly perReceive: number
  readonly perWake: number
}

/**
 * Regresses each process's CPU time per message on the number of neighbours. The slopes are the costs of sending to one
 * neighbour and of receiving at one. The intercept for the receiving process is the cost of waking an idle process.
 */
async function starRun(lab: Lab, kind: 'gossip' | 'frames', round: number): Promise<StarRun> {
  const sending: [neighbours: number, cpuUsPerMessage: number][] = []
  const receiving: [neighbours: number, cpuUsPerMessage: number][] = []
  let hops: readonly number[] = []
  for (const count of NEIGHBOURS) {
    lab.progress(`${kind} to ${count} neighbours, run ${round + 1} of ${lab.repetitions}`)
    await withStar(lab, count, async star => {
      const request = (perSecond: number): LinkRequest =>
        kind === 'gossip'
          ? { kind, perSecond, forMs: lab.windowMs }
          : { kind, to: [...star.neighbourIds], bytes: SMALL_FRAME_BYTES, perSecond, forMs: lab.windowMs }
      // Warm up: code that has run only a few hundred times is not yet optimized as in a real node.
      await loadOf(star, request(WARM_UP_RATE))
      const loads: Load[] = []
      for (const perSecond of RATES) {
        const load = await loadOf(star, request(perSecond))
        loads.push(load)
        if (count === 1 && perSecond === 50) hops = load.delaysMs
      }
      sending.push([count, lineThrough(loads.map(load => [load.sentPerSecond, load.centreCpu])).slope])
      receiving.push([count, lineThrough(loads.map(load => [load.sentPerSecond, load.neighboursCpu])).slope])
    })
  }
  const received = lineThrough(receiving)
  return {
    hops,
    perSend: lineThrough(sending).slope,
    perReceive: received.slope,
    perWake: received.intercept,
  }
}

async function megabytesPerSecond(lab: Lab): Promise<number> {
  return await withStar(lab, 1, async star => {
    const large = await loadOf(star, {
      kind: 'frames',
      to: [...star.neighbourIds],
      bytes: LARGE_FRAME_BYTES,
      perSecond: null,
      forMs: lab.windowMs,
    })
    return large.receivedBytesPerSecond / 1e6
  })
}
