import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { connect as connectTcp, Socket, type AddressInfo, type Server } from 'node:net'
import { generate } from 'mqtt-packet'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { openAcceptor, type AcceptedConnection } from '../../src/workers/acceptor.ts'
import { affinityReader } from '../../src/workers/affinity.ts'
import type { HandedClient } from '../../src/workers/node-protocol.ts'
import { WorkerQueue } from '../../src/workers/worker-queue.ts'
import { testComponents } from '../listeners/support/components.ts'
import { until } from '../support/polling.ts'

const PUBLISH = generate({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })

describe('The queue of a slow worker', () => {
  it('sends clients that have published first, and the others newest first once they have waited for a second', async () => {
    const clock = new VirtualClock()
    const queue = new WorkerQueue(clock)
    const sent: string[] = []
    const send = (message: HandedClient, _socket: Socket, _options: object, done: () => void): void => {
      sent.push(`${message.listener} ${message.backlogMs}`)
      clock.schedule(400, done)
    }
    queue.open({ connected: true, send } as unknown as ChildProcess)
    const readAffinity = affinityReader({ protocol: 'mqtt', host: '127.0.0.1', port: 0 })
    for (const clientId of ['a', 'b', 'c', 'sensor', 'd']) {
      const connect = generate({ cmd: 'connect', clientId })
      const read = clientId === 'sensor' ? Buffer.concat([connect, PUBLISH]) : connect
      queue.push({ socket: new Socket(), listener: clientId, affinity: readAffinity(read, () => '')!, read })
    }
    await clock.advance(2000)
    assert.deepEqual(sent, ['a 0', 'sensor 400', 'b 800', 'd 1200', 'c 1600'])
  })
})

describe('Connections that wait for a blocked worker', () => {
  let clock: VirtualClock
  let acceptor: Server
  let arrivals: AcceptedConnection[]
  let sent: Socket[]
  let onReceived: (() => void)[]

  beforeEach(async () => {
    clock = new VirtualClock()
    ;[arrivals, sent, onReceived] = [[], [], []]
    const queue = new WorkerQueue(clock)
    const send = (_message: HandedClient, socket: Socket, _options: object, done: () => void): void => {
      sent.push(socket)
      onReceived.push(done)
    }
    queue.open({ connected: true, send } as unknown as ChildProcess)
    const address = { host: '127.0.0.1', port: 0 }
    const options = {
      ...address,
      listener: '',
      readAffinity: affinityReader({ protocol: 'mqtt', ...address }),
    }
    const onArrival = (arrival: AcceptedConnection): void => {
      arrivals.push(arrival)
      queue.push(arrival)
    }
    acceptor = await openAcceptor({ ...options, onArrival }, { ...testComponents(), clock })
    await connect('in-transit')
  })

  afterEach(() => {
    acceptor.close()
    for (const { socket } of arrivals) socket.destroy()
  })

  async function connect(clientId: string): Promise<Socket> {
    const count = arrivals.length
    const client = connectTcp((acceptor.address() as AddressInfo).port, '127.0.0.1').on(
      'error',
      () => undefined,
    )
    client.write(generate({ cmd: 'connect', clientId }))
    await until(() => arrivals.length > count)
    return client
  }

  /** Returns the connections that the worker receives, numbered in order of arrival. */
  async function unblockAfter(delayMs: number): Promise<number[]> {
    await clock.advance(delayMs)
    for (const done of onReceived) done()
    return sent.map(socket => arrivals.findIndex(arrival => arrival.socket === socket))
  }

  it('keep their order if they have the same client id', async () => {
    for (const clientId of ['device', 'device', 'other']) await connect(clientId)
    assert.deepEqual(await unblockAfter(2000), [0, 1, 3, 2])
  })

  for (const [waitMs, expected] of [
    [100, [0, 1]],
    [2000, [0]],
  ] as const)
    it(`are ${expected.length > 1 ? 'served' : 'closed'} after ${waitMs} ms if the client has half-closed`, async () => {
      const client = await connect('device')
      client.end(generate({ cmd: 'disconnect' }))
      await until(() => arrivals[1]!.socket.readableEnded)
      assert.deepEqual(await unblockAfter(waitMs), expected)
    })

  it('do not time out once they have published', async () => {
    const sensor = await connect('sensor')
    await connect('other')
    sensor.end(PUBLISH)
    await until(() => arrivals[1]!.read.includes(PUBLISH))
    assert.deepEqual(await unblockAfter(20_000), [0, 1])
  })
})
