import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { SocketProgress } from '../../src/system/socket-progress.ts'
import { polling } from '../support/polling.ts'

const { until } = polling({ intervalMs: 5 })

describe('SocketProgress', () => {
  let server: Server
  let own: Socket
  let peer: Socket
  let progress: SocketProgress

  beforeEach(async () => {
    server = createServer({ pauseOnConnect: true })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    own = connect((server.address() as AddressInfo).port, '127.0.0.1')
    const [accepted] = await Promise.all([once(server, 'connection'), once(own, 'connect')])
    peer = (accepted[0] as Socket).on('error', () => undefined)
    progress = new SocketProgress().add(own)
  })

  afterEach(() => {
    own.destroy()
    peer.destroy()
    server.close()
  })

  it("advances while the kernel's send buffer drains, after the write has completed", async () => {
    await new Promise(resolve => own.write(Buffer.alloc(1_000_000), resolve))
    const before = progress.read()
    await until(() => {
      peer.read()
      return progress.read() !== before
    })
  })

  it('does not advance for a small packet that only the kernel of the peer has taken, but for a response', async () => {
    own.write('ping')
    await once(peer, 'readable')
    assert.equal(progress.read(), 0)
    peer.write('pong')
    await once(own, 'data')
    assert.equal(progress.read(), 1)
  })
})
