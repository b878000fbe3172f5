import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { isFree } from '../../bench/peers/free-ports.ts'

const FIRST_PORT = 10_100
const BLOCK_PORTS = 32
const BLOCKS = 59

export interface PortRange {
  readonly first: number
  release(): void
}

/**
 * Reserves `count` consecutive ports. They stay free while their server is down: they lie below the ephemeral range, and a listener on
 * the port before them is a lock that excludes other test processes.
 */
export async function reservePorts(count: number): Promise<PortRange> {
  assert(count < BLOCK_PORTS)
  for (;;) {
    const first = FIRST_PORT + BLOCK_PORTS * randomInt(BLOCKS) + 1
    const lock = createServer().listen(first - 1, '127.0.0.1')
    if (!(await once(lock.unref(), 'listening').catch(() => false))) continue
    const free = await Promise.all(Array.from({ length: count }, (_, index) => isFree(first + index)))
    if (free.every(Boolean)) return { first, release: () => void lock.close() }
    lock.close()
  }
}
