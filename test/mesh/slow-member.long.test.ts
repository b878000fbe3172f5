import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { DelayProxy } from '../../bench/peers/delay-proxy.ts'
import type { PeerAddress } from '../../core/ports/peer-transport.ts'
import { until } from '../contract/harness.ts'
import { MeshHarness, type MeshNode } from './mesh-harness.ts'

describe('A member that takes three seconds to respond', function () {
  this.timeout(150_000)

  it('is linked, although the handshake outlasts its first timeout', async () => {
    const harness = new MeshHarness()
    const proxies: DelayProxy[] = []
    async function startBehindProxy(nodeId: string, { transport }: MeshNode): Promise<PeerAddress> {
      const proxy = await DelayProxy.start(3000)
      proxies.push(proxy)
      proxy.targetPort = Number(transport.self.addresses[0]?.split('/')[4])
      transport.start(nodeId, 1)
      return { ...transport.self, nodeId, incarnation: 1, addresses: [`/ip4/127.0.0.1/tcp/${proxy.port}`] }
    }
    try {
      const [a, b] = [await harness.node(), await harness.node()]
      const [addressOfA, addressOfB] = [await startBehindProxy('a', a), await startBehindProxy('b', b)]
      a.transport.setMembers([addressOfB])
      b.transport.setMembers([addressOfA])
      await until(
        harness,
        'the link to be up',
        () => a.transport.isUp('b') && b.transport.isUp('a'),
        100_000,
        100,
      )
      assert.ok(a.transport.stats.dials > 1)
    } finally {
      for (const proxy of proxies) proxy.close()
      await harness.close()
    }
  })
})

describe('A member whose first address accepts connections but never responds', function () {
  this.timeout(90_000)

  it('is linked through its second address', async () => {
    const harness = new MeshHarness()
    const silent = createServer(socket => socket.resume().on('error', () => socket.destroy()))
    await once(silent.listen(0, '127.0.0.1'), 'listening')
    function start(nodeId: string, { transport }: MeshNode): PeerAddress {
      transport.start(nodeId, 1)
      const { port } = silent.address() as AddressInfo
      const addresses = [`/ip4/127.0.0.1/tcp/${port}`, ...transport.self.addresses]
      return { ...transport.self, nodeId, incarnation: 1, addresses }
    }
    try {
      const [a, b] = [await harness.node(), await harness.node()]
      const [addressOfA, addressOfB] = [start('a', a), start('b', b)]
      a.transport.setMembers([addressOfB])
      b.transport.setMembers([addressOfA])
      await until(harness, 'the link to be up', () => a.transport.isUp('b'), 60_000, 100)
      assert.ok(a.transport.stats.dialsFailed > 0)
    } finally {
      await harness.close()
      silent.close()
    }
  })
})
