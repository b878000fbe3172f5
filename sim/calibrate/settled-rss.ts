import { setTimeout as sleep } from 'node:timers/promises'
import { stableRss } from '../../bench/scenarios/idle-memory-scenario.ts'
import type { StartedNode } from '../../bench/peers/grapevine.ts'
import { rssKiB } from '../../bench/load/cpu-meter.ts'

/** Longer than the eight seconds for which V8 keeps freed pages after a collection; those would hide later growth. */
const POOL_KEPT_MS = 11_000

/** Returns each node's resident memory in bytes, after garbage is collected and released to the system. */
export async function settledRss(nodes: readonly StartedNode[]): Promise<number[]> {
  await Promise.all(nodes.map(node => stableRss(node)))
  await sleep(POOL_KEPT_MS)
  return nodes.map(({ pid }) => 1024 * rssKiB(pid))
}
