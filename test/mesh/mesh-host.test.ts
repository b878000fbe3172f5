import assert from 'node:assert/strict'
import dns from 'node:dns/promises'
import { syncBuiltinESMExports } from 'node:module'
import { connect, createServer } from 'node:net'
import type { AddressInfo } from 'node:net'
import { once } from 'node:events'
import { mock } from 'node:test'
import type { GossipSub, GossipSubComponents } from '@libp2p/gossipsub'
import { gossipsubService } from '../../gossip/gossipsub-adapter.ts'
import { until } from '../support/polling.ts'
import { GrapevineError } from '../../core/errors.ts'
import { generateHostKey, openHostKey } from '../../src/mesh/host-key.ts'
import { createMeshHost } from '../../src/mesh/mesh-host.ts'
import type { MeshHost } from '../../src/mesh/mesh-host.ts'
import { MemoryLogger } from './mesh-harness.ts'

describe('MeshHost', () => {
  const hosts: MeshHost[] = []

  afterEach(async () => {
    await Promise.all(hosts.splice(0).map(host => host.close()))
  })

  async function host(options: {
    key?: Uint8Array
    listenHost?: string
    listenPort?: number
    announceAddresses?: readonly string[]
  }): Promise<MeshHost> {
    const { key, ...rest } = options
    const privateKey = openHostKey(key ?? (await generateHostKey()))
    const logger = new MemoryLogger()
    const made = await createMeshHost({
      privateKey,
      listenHost: '127.0.0.1',
      listenPort: 0,
      ...rest,
      pubsub: () => undefined,
      logger,
    })
    hosts.push(made)
    return made
  }

  it('derives its peer id from its key and listens on a free port', async () => {
    const key = await generateHostKey()
    const [first] = [await host({ key })]
    assert.match(first.addresses.join(), /^\/ip4\/127\.0\.0\.1\/tcp\/[1-9]\d*\/p2p\/\w+$/)
    assert.ok(first.addresses[0]?.endsWith(first.peerId))
    await hosts.pop()?.close()
    assert.equal((await host({ key })).peerId, first.peerId)
    assert.notEqual((await host({})).peerId, first.peerId)
  })

  it('forgets a peer that leaves after a day, in gossipsub and in the peer store', async () => {
    const gossiping = async () => {
      let peerStore!: GossipSubComponents['peerStore']
      const made = await createMeshHost({
        privateKey: openHostKey(await generateHostKey()),
        listenHost: '127.0.0.1',
        listenPort: 0,
        logger: new MemoryLogger(),
        pubsub: (components: GossipSubComponents): GossipSub => {
          peerStore = components.peerStore
          return gossipsubService('test')(components)
        },
      })
      hosts.push(made)
      const address = { nodeId: 'n', incarnation: 1, peerId: made.peerId, addresses: made.addresses }
      return { made, address, peerStore }
    }
    const [staying, leaving] = [await gossiping(), await gossiping()]
    staying.made.admit([leaving.address])
    leaving.made.admit([staying.address])
    await staying.made.connect(leaving.address, AbortSignal.timeout(30_000))
    await until(() => staying.made.pubsub.getPeers().length === 1)
    const [peer] = staying.made.pubsub.getPeers()
    const { now } = Date
    const later = mock.method(Date, 'now', () => now() + 86_400_000)
    try {
      staying.made.admit([])
      await until(() => staying.made.pubsub.getPeers().length === 0)
    } finally {
      later.mock.restore()
    }
    staying.made.admit([])
    await until(async () => peer !== undefined && !(await staying.peerStore.has(peer)))
  })

  it('advertises the configured addresses instead of its listen address', async () => {
    const announced = await host({
      announceAddresses: ['broker.example:7883', '10.1.2.3:7883', '[fd00::1]:7884'],
    })
    assert.deepEqual(
      announced.addresses.map(address => address.split('/p2p/')[0]),
      ['/dns/broker.example/tcp/7883', '/ip4/10.1.2.3/tcp/7883', '/ip6/fd00::1/tcp/7884'],
    )
  })

  it('accepts a host name to listen on', async () => {
    assert.equal((await host({ listenHost: 'localhost' })).addresses.length, 1)
  })

  it('names the address when its port is in use', async () => {
    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const { port } = server.address() as AddressInfo
    try {
      await assert.rejects(host({ listenPort: port }), (error: unknown) => {
        assert.ok(error instanceof GrapevineError)
        assert.equal(error.code, 'PORT_IN_USE')
        assert.ok(error.message.includes(`127.0.0.1:${port}`))
        return true
      })
    } finally {
      server.close()
    }
  })

  it('names the listen address when it does not belong to this machine', async () => {
    // Mock the lookup so that the test sends no query to a name server.
    const lookup = mock.method(dns, 'lookup', () => Promise.reject(new Error('ENOTFOUND')))
    syncBuiltinESMExports()
    try {
      for (const listenHost of ['192.0.2.1', 'no-such-host.invalid']) {
        await assert.rejects(host({ listenHost }), (error: unknown) => {
          assert.ok(error instanceof GrapevineError)
          assert.equal(error.code, 'ADDRESS_UNAVAILABLE')
          assert.ok(error.message.includes(listenHost))
          return true
        })
      }
      assert.equal(lookup.mock.callCount(), 1)
    } finally {
      lookup.mock.restore()
      syncBuiltinESMExports()
    }
  })

  it('refuses bytes that are not a host key', () => {
    assert.throws(
      () => openHostKey(Uint8Array.of(1, 2, 3)),
      (error: unknown) => error instanceof GrapevineError && error.code === 'STORE_CORRUPT',
    )
  })

  it('still accepts a member after other sockets sent garbage or were reset during the handshake', async () => {
    const target = await host({})
    const port = Number(/tcp\/(\d+)/.exec(target.addresses[0] ?? '')?.[1])
    const opening = Buffer.from('\x13/multistream/1.0.0\n\x11/grapevine/tls/1\n')
    const sockets = Array.from({ length: 60 }, async (_, i) => {
      const socket = connect(port, '127.0.0.1').resume()
      socket.on('error', () => undefined)
      await once(socket, 'connect')
      if (i % 3 === 0) socket.write('GET / HTTP/1.1\r\n\r\n'.repeat(i))
      if (i % 3 === 1) socket.write(opening.subarray(0, i))
      if (i % 2 === 0) socket.resetAndDestroy()
      else socket.end()
      // Not `once`, which rejects if the host resets the connection.
      if (!socket.closed) await new Promise(resolve => socket.on('close', resolve))
    })
    await Promise.all(sockets)
    const peer = await host({})
    for (const [a, b] of [
      [target, peer],
      [peer, target],
    ] as const) {
      a.admit([{ nodeId: 'other', incarnation: 1, peerId: b.peerId, addresses: b.addresses }])
    }
    const address = { nodeId: 'target', incarnation: 1, peerId: target.peerId, addresses: target.addresses }
    assert.equal((await peer.connect(address, AbortSignal.timeout(5000))).status, 'open')
  })
})
