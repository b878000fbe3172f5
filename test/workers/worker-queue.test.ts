import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { Socket } from 'node:net'
import { generate } from 'mqtt-packet'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { affinityReader } from '../../src/workers/affinity.ts'
import type { HandedClient } from '../../src/workers/node-protocol.ts'
import { WorkerQueue } from '../../src/workers/worker-queue.ts'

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
