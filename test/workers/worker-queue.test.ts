import assert from 'node:assert/strict'
import { connect as connectTcp, Socket, type AddressInfo, type Server } from 'node:net'
import { generate } from 'mqtt-packet'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { openAcceptor, type AcceptedConnection } from '../../src/workers/acceptor.ts'
import { affinityReader } from '../../src/workers/affinity.ts'
import type { WorkerChannel } from '../../src/workers/worker-channel.ts'
import { WorkerQueue } from '../../src/workers/worker-queue.ts'
import { testComponents } from '../listeners/support/components.ts'
import { until } from '../support/polling.ts'

const PUBLISH = generate({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })

/** Takes a batch only when the test calls `take`. */
class FakeWorker implements WorkerChannel {
  readonly isConnected = true
  readonly batches: { arrivals: readonly AcceptedConnection[]; backlogMs: number }[] = []
  take: (wantedCount: number) => void = () => undefined

  send(arrivals: readonly AcceptedConnection[], backlogMs: number): void {
    this.batches.push({ arrivals, backlogMs })
  }

  onTaken(listener: (wantedCount: number) => void): void {
    this.take = listener
  }
}

describe('The queue of a slow worker', () => {
  const readAffinity = affinityReader({ protocol: 'mqtt', host: '127.0.0.1', port: 0 })
  let clock: VirtualClock
  let queue: WorkerQueue
  let worker: FakeWorker
  let sockets: Socket[]

  beforeEach(() => {
    clock = new VirtualClock()
    queue = new WorkerQueue(clock)
    worker = new FakeWorker()
    queue.open(worker)
    sockets = ['a', 'b', 'c', 'sensor', 'd'].map(clientId => {
      const connect = generate({ cmd: 'connect', clientId })
      const read = clientId === 'sensor' ? Buffer.concat([connect, PUBLISH]) : connect
      const socket = new Socket()
      queue.push({ socket, listener: clientId, affinity: readAffinity(read, () => '')!, read })
      return socket
    })
  })

  const sent = (): string[] =>
    worker.batches.map(
      ({ arrivals, backlogMs }) => `${arrivals.map(each => each.listener).join()} ${backlogMs}`,
    )

  it('sends clients that have published first, and the others newest first once they have waited for a second', async () => {
    clock.repeat(400, () => worker.take(1))
    await clock.advance(2000)
    assert.deepEqual(sent(), ['a 0', 'sensor 400', 'b 800', 'd 1200', 'c 1600'])
  })

  it('sends as many waiting clients at once as the worker wants', () => {
    worker.take(3)
    worker.take(3)
    assert.deepEqual(sent(), ['a 0', 'sensor,b,c 0', 'd 0'])
  })

  it('closes its own descriptors once the worker has taken them, or has exited', () => {
    worker.take(2)
    assert.deepEqual(
      sockets.map(({ destroyed }) => destroyed),
      [true, false, false, false, false],
    )
    queue.close()
    assert.ok(sockets.every(({ destroyed }) => destroyed))
  })
})

describe('Connections that wait for a blocked worker', () => {
  let clock: VirtualClock
  let acceptor: Server
  let arrivals: AcceptedConnection[]
  let worker: FakeWorker

  beforeEach(async () => {
    clock = new VirtualClock()
    arrivals = []
    worker = new FakeWorker()
    const queue = new WorkerQueue(clock)
    queue.open(worker)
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
    worker.take(10)
    return worker.batches.flatMap(batch => batch.arrivals.map(arrival => arrivals.indexOf(arrival)))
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
