import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { Socket } from 'node:net'
import { generate } from 'mqtt-packet'
import { limits } from '../../core/limits.ts'
import type { Applicant } from '../../core/ports/admission.ts'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { listen } from '../../src/listeners/listen.ts'
import type { Listener } from '../../src/listeners/listener.ts'
import { AdmissionControl } from '../../src/node/admission/admission-control.ts'
import { until } from '../support/polling.ts'
import { closed, tcpClient } from './native/echo-listener.ts'
import { testComponents } from './support/components.ts'

const CONNECT = generate({ cmd: 'connect', clientId: 'device' })
const PUBLISH = generate({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })

class Overloaded extends AdmissionControl {
  readonly queued = Promise.withResolvers<Applicant>()

  override get isOverloaded(): boolean {
    return true
  }

  override enqueue(_queueKey: unknown, applicant: Applicant): void {
    this.queued.resolve(applicant)
  }
}

for (const header of ['', 'PROXY TCP4 127.0.0.9 127.0.0.1 9 1\r\n'])
  describe(`A TCP connection to an overloaded node${header && ', with a PROXY header'}`, () => {
    let clock: VirtualClock
    let listener: Listener
    let client: Socket
    let parked: Applicant
    let served: ByteStream | undefined
    let input: Buffer

    const send = (bytes: Buffer | string) => new Promise(resolve => client.write(bytes, resolve))
    const receives = (...packets: Buffer[]) =>
      until(async () => {
        await clock.advance(10)
        return input.equals(Buffer.concat(packets))
      })

    beforeEach(async () => {
      clock = new VirtualClock()
      served = undefined
      input = Buffer.alloc(0)
      const admission = new Overloaded(testComponents())
      const address = { host: '127.0.0.1', port: 0, proxies: header === '' ? [] : ['127.0.0.1'] }
      listener = await listen(
        { ...address, protocol: 'mqtt' },
        { ...testComponents(), clock, admission },
        stream => {
          served = stream
          stream.listen({
            onData: chunk => void (input = Buffer.concat([input, chunk])),
            onDrain() {},
            onClose() {},
          })
        },
      )
      client = tcpClient(Number(new URL(listener.url).port))
      parked = await admission.queued.promise
      await send(Buffer.concat([Buffer.from(header), CONNECT]))
    })

    afterEach(() => {
      client.destroy()
      return listener.close()
    })

    for (const waitMs of [0, 5000])
      it(`is served with its input and address when it is admitted after ${waitMs} ms`, async () => {
        await clock.advance(waitMs)
        assert.equal(input.length, 0)
        parked.start()
        await receives(CONNECT)
        await send(PUBLISH)
        await receives(CONNECT, PUBLISH)
        assert.equal(served?.remote, header === '' ? `127.0.0.1:${client.localPort}` : '127.0.0.9:9')
        assert.equal(served.firstInputAtMs, waitMs === 0 ? undefined : 250)
      })

    it('gets no socket if its client has left', async () => {
      await clock.advance(1000)
      await once(client.end(), 'finish')
      parked.start()
      await closed(client)
      assert.equal(served, undefined)
    })

    it('is closed if it is not admitted in time', async () => {
      await clock.advance(limits.connectTimeoutMs + 1000)
      await closed(client)
      assert.deepEqual([served, parked.hasLeft()], [undefined, true])
    })

    for (const delayMs of [0, 2000])
      it(`is served without admission if its client publishes after ${delayMs} ms and closes`, async () => {
        await clock.advance(delayMs)
        await once(client.end(PUBLISH), 'finish')
        await clock.advance(limits.connectTimeoutMs)
        await receives(CONNECT, PUBLISH)
      })
  })

describe('A listener with connectionsMax on an overloaded node', () => {
  it('closes further connections without letting them wait for admission', async () => {
    const admission = new Overloaded(testComponents())
    const listener = await listen(
      { host: '127.0.0.1', port: 0, protocol: 'mqtt', connectionsMax: 1 },
      { ...testComponents(), admission },
      stream => stream.listen({ onData() {}, onDrain() {}, onClose() {} }),
    )
    const clients = [0, 1].map(() => tcpClient(Number(new URL(listener.url).port)))
    const outcome = await Promise.race([
      Promise.race(clients.map(client => closed(client))).then(() => 'closed'),
      admission.queued.promise.then(() => 'parked'),
    ])
    for (const client of clients) client.destroy()
    await listener.close()
    assert.equal(outcome, 'closed')
  })
})

describe('A wave of connection resets', () => {
  it('is reported over several event loop turns', async () => {
    const counts = { accepted: 0, closed: 0, inTurn: 0, inTurnMax: 0 }
    const onClose = (): void => {
      counts.closed++
      counts.inTurnMax = Math.max(counts.inTurnMax, ++counts.inTurn)
      setImmediate(() => (counts.inTurn = 0))
    }
    const listener = await listen(
      { host: '127.0.0.1', port: 0, protocol: 'mqtt' },
      testComponents(),
      stream => stream.listen({ onData: () => counts.accepted++, onDrain() {}, onClose }),
    )
    const clients = Array.from({ length: 300 }, () => tcpClient(Number(new URL(listener.url).port)))
    for (const client of clients) client.write('x')
    await until(() => counts.accepted === clients.length)
    for (const client of clients) client.resetAndDestroy()
    await until(() => counts.closed === clients.length)
    await listener.close()
    assert.ok(counts.inTurnMax <= 128, `${counts.inTurnMax} closes in one turn`)
  })
})
