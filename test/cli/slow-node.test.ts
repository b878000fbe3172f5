import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { AdminClient } from '../../cli/admin/admin-client.ts'
import { banOps } from '../../src/schemas/admin/bans.ts'

describe('a request to a node that accepts the connection and stays silent', () => {
  const sockets: Socket[] = []
  const server = createServer(socket => sockets.push(socket.on('error', () => undefined)))
  let client: AdminClient

  before(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    client = new AdminClient(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, undefined)
  })

  after(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })

  it('is reported as a timeout, not as a node that is not running', async () => {
    await assert.rejects(client.call({ ...banOps.list, timeoutMs: 100 }), {
      code: 'ADMIN_UNREACHABLE',
      message: /did not respond within 0\.1 s; the node may be overloaded or paused[^;]*$/,
    })
  })

  it('warns that a change may still take effect', async () => {
    await assert.rejects(client.call({ ...banOps.kick, timeoutMs: 100 }, { by: 'client', value: 'a' }), {
      message: /the request may still take effect/,
    })
  })
})
