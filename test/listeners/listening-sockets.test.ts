import assert from 'node:assert/strict'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { closed, tcpClient } from './native/echo-listener.ts'
import { testComponents } from './support/components.ts'

describe('The listening sockets of a port', () => {
  let listener: Listener
  let port: number
  let accepted: number
  let acceptedInFirstTurn: Promise<number>

  const open = (on: number): Promise<Listener> =>
    listen({ protocol: 'mqtt', host: '127.0.0.1', port: on }, testComponents(), stream => {
      if (accepted++ === 0)
        acceptedInFirstTurn = new Promise(resolve => setImmediate(() => resolve(accepted)))
      stream.destroy()
    })

  beforeEach(async () => {
    accepted = 0
    listener = await open(0)
    port = Number(new URL(listener.url).port)
  })

  afterEach(() => listener.close())

  it('accept several connections in one event loop turn', async () => {
    await Promise.all(Array.from({ length: 50 }, () => closed(tcpClient(port))))
    assert.equal(accepted, 50)
    assert.ok((await acceptedInFirstTurn) > 1)
  })

  it('exclude a second broker until they are closed', async () => {
    await assert.rejects(open(port), { code: 'PORT_IN_USE' })
    await listener.close()
    listener = await open(port)
  })
})
