import { randomInt } from 'node:crypto'
import { isFree } from './private-etcd.ts'

/** Returns the first of `count` consecutive ports. They lie below the ephemeral range, so they stay free while their server is down. */
export async function freePortRange(count: number): Promise<number> {
  for (;;) {
    const first = randomInt(10_100, 11_900)
    const free = await Promise.all(Array.from({ length: count }, (_, index) => isFree(first + index)))
    if (free.every(Boolean)) return first
  }
}
