import assert from 'node:assert/strict'
import type { Socket } from 'node:net'
import tls from 'node:tls'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { MultiaddrConnection, SecuredConnection } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { multiaddrConnectionPair } from '@libp2p/utils'
import { tlsEncrypter } from '../../src/mesh/tls-encrypter.ts'
import { until } from '../contract/harness.ts'
import { MeshHarness } from './mesh-harness.ts'

describe('a connection between hosts', () => {
  let harness: MeshHarness
  let signal: AbortSignal

  beforeEach(() => {
    harness = new MeshHarness()
    signal = AbortSignal.timeout(10_000)
  })

  afterEach(async () => {
    await harness.close()
  })

  it('uses TLS directly on the TCP socket', async () => {
    const [{ host: a }, { host: b }] = [await harness.node(), await harness.node()]
    const [from, to] = [a, b].map(({ peerId, addresses }) => ({
      nodeId: 'any',
      incarnation: 1,
      peerId,
      addresses,
    }))
    assert.ok(from && to)
    a.admit([to])
    b.admit([from])
    const connection = await a.connect(to, signal)
    assert.equal(connection.encryption, '/grapevine/tls/1')
    const { socket } = (connection as unknown as { maConn: { socket: Socket } }).maConn
    assert.equal(socket.listenerCount('data'), 0, 'libp2p still reads the socket, so TLS uses its slow path')
  })

  it('opens although --tls-max-v1.2 has lowered the default version', async () => {
    const [{ host: a }, { host: b }] = [await harness.node(), await harness.node()]
    const peer = { nodeId: 'b', incarnation: 1, peerId: b.peerId, addresses: b.addresses }
    a.admit([peer])
    b.admit([{ nodeId: 'a', incarnation: 1, peerId: a.peerId, addresses: a.addresses }])
    const original = tls.DEFAULT_MAX_VERSION
    tls.DEFAULT_MAX_VERSION = 'TLSv1.2'
    try {
      assert.equal((await a.connect(peer, signal)).encryption, '/grapevine/tls/1')
    } finally {
      tls.DEFAULT_MAX_VERSION = original
    }
  })

  it('opens at neither end if the listening host has not admitted the dialling host', async () => {
    const [{ host: a }, { host: b }] = [await harness.node(), await harness.node()]
    const opened: string[] = []
    for (const host of [a, b]) host.onConnection(peerId => opened.push(peerId))
    const peer = { nodeId: 'any', incarnation: 1, peerId: b.peerId, addresses: b.addresses }
    a.admit([peer])
    await assert.rejects(a.connect(peer, signal))
    assert.deepEqual(opened, [])
  })
})

describe('tlsEncrypter', () => {
  /** Secures both ends of an in-memory connection. */
  async function secured(expected?: 'another peer'): Promise<SecuredConnection[]> {
    const keys = [await generateKeyPair('Ed25519'), await generateKeyPair('Ed25519')] as const
    const remotePeer = peerIdFromPrivateKey(expected === undefined ? keys[1] : keys[0])
    const ends: MultiaddrConnection[] = [...multiaddrConnectionPair()]
    const [caller, called] = keys.map(privateKey => tlsEncrypter(() => false)({ privateKey }))
    assert.ok(caller && called && ends[0] && ends[1])
    const both = await Promise.all([
      caller.secureOutbound(ends[0], { remotePeer }),
      called.secureInbound(ends[1]),
    ])
    assert.deepEqual(
      both.map(end => end.remotePeer.toString()),
      [keys[1], keys[0]].map(key => peerIdFromPrivateKey(key).toString()),
    )
    return both
  }

  it('secures a connection that is not a Node socket and carries streams on it', async () => {
    const [caller, called] = (await secured()).map(({ connection, streamMuxer }) =>
      streamMuxer?.createStreamMuxer(connection),
    )
    assert.ok(caller && called)
    const sent = Buffer.alloc(300_000, 'some text')
    const received: Uint8Array[] = []
    called.addEventListener('stream', ({ detail: stream }) => {
      stream.addEventListener('message', ({ data }) => received.push(data.subarray()))
    })
    const stream = await caller.createStream()
    stream.send(sent)
    const have = (): Buffer => Buffer.concat(received)
    await until(new MeshHarness(), 'all bytes', () => have().length === sent.length)
    assert.ok(have().equals(sent))
  })

  it('rejects a peer other than the one dialled', async () => {
    await assert.rejects(secured('another peer'), /unexpected peer id/)
  })
})
