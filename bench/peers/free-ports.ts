import { randomInt } from 'node:crypto'
import { createServer } from 'node:net'

/** A port still looks free until its server has started, so the most recent ones are not returned again. */
const tried = new Set<number>()
const TRIED_MAX = 10_000

/**
 * Returns distinct ports on 127.0.0.1 that were just free. They are below the ephemeral range: otherwise an outgoing connection could
 * take one before its server starts or restarts.
 */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = []
  while (ports.length < count) {
    const port = randomInt(12_000, 32_000)
    if (tried.has(port)) continue
    tried.add(port)
    if (tried.size > TRIED_MAX) tried.delete(tried.values().next().value as number)
    if (await isFree(port)) ports.push(port)
  }
  return ports
}

export function isFree(port: number): Promise<boolean> {
  return new Promise(resolve => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
