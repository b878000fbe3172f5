import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { connect, createServer, type TLSSocket } from 'node:tls'
import { NativeStream, type StreamOwner } from '../../src/listeners/native/native-stream.ts'
import { ReadBuffers } from '../../src/listeners/read-buffers.ts'
import { SocketStream } from '../../src/listeners/socket-stream.ts'
import { handleOf } from '../../src/system/socket-internals.ts'

const WRITES = [randomBytes(5_000_000), Buffer.from('small'), randomBytes(100_000)]
const PSK = { ciphers: 'PSK+HIGH', maxVersion: 'TLSv1.2' } as const

describe('large writes to a TLS connection', function () {
  this.timeout(60_000)

  for (const [shape, writes] of [
    ['first', WRITES],
    ['after a header', WRITES.slice(1)],
  ] as const)
    it(`reach Node's TLS in slices, and arrive in order before the end, if they come ${shape}`, async () => {
      const psk = randomBytes(32)
      const server = createServer({ ...PSK, pskCallback: () => psk }).listen(0, '127.0.0.1')
      await once(server, 'listening')
      const client = connect((server.address() as AddressInfo).port, '127.0.0.1', {
        ...PSK,
        pskCallback: () => ({ psk, identity: 'device' }),
        checkServerIdentity: () => undefined,
      })
      const [socket] = (await once(server, 'secureConnection')) as [TLSSocket]
      server.close()
      const stream = new SocketStream(socket, new ReadBuffers())
      for (const bytes of writes) stream.write(bytes)
      const encryptedBytes = Reflect.get(handleOf(socket)!, 'bytesWritten') as number
      socket.end()
      assert((await buffer(client)).equals(Buffer.concat(writes)))
      stream.destroy()
      assert(encryptedBytes <= 2 * 1024 * 1024, `${encryptedBytes} bytes were encrypted at once`)
    })

  it('reach the native engine in slices, in order and before the end', () => {
    const taken: Uint8Array[] = []
    let bufferedBytes = 0
    let sent: Buffer | undefined
    const engine = {
      read: () => null,
      flush: () => (bufferedBytes = 0),
      write: (_fd: number, bytes: Uint8Array) => {
        taken.push(bytes)
        return (bufferedBytes += bytes.length)
      },
      end: () => {
        sent = Buffer.concat(taken)
        return bufferedBytes
      },
    }
    const owner = { dispatcher: { engine, close() {} }, onStreamClosed() {} } as unknown as StreamOwner
    const stream = new NativeStream(owner, 3, '127.0.0.1:1', undefined)
    for (const bytes of WRITES) assert.equal(stream.write(bytes), false)
    assert.equal(stream.pendingBytes, Buffer.concat(WRITES).length)
    stream.end()
    while (stream.pendingBytes > 0) {
      assert(bufferedBytes <= 64 * 1024)
      stream.onReady()
    }
    stream.destroy()
    assert(sent?.equals(Buffer.concat(WRITES)))
  })
})
