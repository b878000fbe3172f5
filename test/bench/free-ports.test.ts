import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { freePorts } from '../../bench/peers/free-ports.ts'

describe('free ports for servers', () => {
  it('are never returned twice, and are outside the range that outgoing connections use', async () => {
    const firstEphemeral = parseInt(readFileSync('/proc/sys/net/ipv4/ip_local_port_range', 'utf8'))
    const ports = [...(await freePorts(400)), ...(await freePorts(400))]
    assert.equal(new Set(ports).size, 800)
    assert.deepEqual(
      ports.filter(port => port >= firstEphemeral),
      [],
    )
  })
})
