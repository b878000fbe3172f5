import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { until } from '../contract/harness.ts'
import { MeshHarness } from './mesh-harness.ts'

describe('A member whose mesh port is firewalled', () => {
  for (const [firewalledId, openId] of [
    ['node-0', 'node-1'],
    ['node-1', 'node-0'],
  ] as const) {
    it(`links as ${firewalledId} with ${openId} if it has dialsEagerly set, without waiting for a dial to time out`, async () => {
      const harness = new MeshHarness()
      // This server never responds, like a firewall that drops packets.
      const sockets: Socket[] = []
      const blackHole = createServer(socket => sockets.push(socket.on('error', () => {})))
      await once(blackHole.listen(0, '127.0.0.1'), 'listening')
      try {
        const firewalled = (await harness.node({ dialsEagerly: true })).transport
        const open = (await harness.node()).transport
        const addresses = [`/ip4/127.0.0.1/tcp/${(blackHole.address() as AddressInfo).port}`]
        firewalled.start(firewalledId, 1)
        open.start(openId, 1)
        open.setMembers([{ nodeId: firewalledId, incarnation: 1, peerId: firewalled.self.peerId, addresses }])
        firewalled.setMembers([{ nodeId: openId, incarnation: 1, ...open.self }])
        await until(harness, 'the link to be up', () => open.isUp(firewalledId) && firewalled.isUp(openId))
        assert.equal(open.stats.dialsFailed, 0)
      } finally {
        await harness.close()
        for (const socket of sockets) socket.destroy()
        blackHole.close()
      }
    })
  }
})
