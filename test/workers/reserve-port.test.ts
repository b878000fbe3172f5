import assert from 'node:assert/strict'
import { holdFreePort, reservePort } from '../../src/workers/reserve-port.ts'

describe('A free port that is held for the workers', () => {
  it('is assigned to no other socket, and can be bound by a worker', async () => {
    const held = []
    try {
      // Linux chooses among about 7,000 ports, so 400 independent choices would almost certainly repeat one.
      while (held.length < 400) held.push(await holdFreePort('127.0.0.1'))
      assert.equal(new Set(held.map(({ port }) => port)).size, held.length)
      const { port } = held[0]!
      assert.equal(await reservePort('127.0.0.1', port, true), port)
    } finally {
      for (const each of held) each.close()
    }
  })
})
