import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { LoadShedder } from '../../src/node/load-shedder.ts'
import type { MemoryClient } from '../mqtt/support/memory-stream.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('Load shedding', () => {
  let shedder: LoadShedder
  let harness: MqttHarness
  let endTurn: () => void
  let warnings: unknown[]
  let intervalMs: () => number
  /** Runs the shedder's next `count` samples of the event loop delay, each `delayMs` late. */
  let sample: (count: number, delayMs: number) => Promise<void>

  beforeEach(() => {
    let nowMs = 0
    let next = { intervalMs: 0, task: (): void => undefined }
    const repeat = (intervalMs: number, task: () => void) => {
      next = { intervalMs, task }
      return { cancel: () => undefined }
    }
    warnings = []
    intervalMs = () => next.intervalMs
    shedder = new LoadShedder({
      clock: { now: () => nowMs, repeat, defer: task => (endTurn = task) },
      logger: { ...silentLogger, warn: (_message, { event }) => void warnings.push(event) },
    })
    harness = new MqttHarness()
    harness.shedding = shedder
    sample = async (count, delayMs) => {
      for (let i = 0; i < count; i++) {
        nowMs += next.intervalMs + delayMs
        next.task()
        await setImmediate()
      }
      await harness.settle()
    }
  })

  const connectMany = async (count: number): Promise<MemoryClient[]> => {
    const clients: MemoryClient[] = []
    for (let i = 0; i < count; i++) clients.push(await harness.connect(`client-${i}`))
    return clients
  }
  const isConnected = (client: MemoryClient): boolean => client.of('connack').length > 0
  const metrics = (): unknown[] => shedder.metrics.map(({ read }) => read())

  it('slows background work during an overload without stopping it, and restores full speed afterwards', async () => {
    await sample(1, 200)
    let steps = 0
    const working = (async () => {
      for (; steps < 100; steps++) await shedder.backgroundTurn()
    })()
    await sample(20, 200)
    assert.equal(steps, 10)
    await sample(1, 0)
    await working
  })

  it('slows background work while there is urgent work, without delaying CONNECTs', async () => {
    await sample(1, 0)
    shedder.noteUrgentWork()
    let steps = 0
    const working = (async () => {
      for (; steps < 100; steps++) await shedder.backgroundTurn()
    })()
    for (let i = 0; i < 20; i++) {
      await sample(1, 0)
      shedder.noteUrgentWork()
    }
    assert.equal(steps, 2)
    assert.ok((await connectMany(3)).every(isConnected))
    await sample(9, 0)
    assert.ok(steps <= 3)
    await sample(1, 0)
    await working
  })

  it('does not delay a CONNECT after a single long stall, or while the event loop delay is moderate', async () => {
    await sample(1, 5000)
    assert.ok(isConnected(await harness.connect('a')))
    await sample(20, 100)
    assert.ok(isConnected(await harness.connect('b')))
    assert.deepEqual(metrics(), [0, 0])
  })

  it('admits CONNECTs in order and at a reduced rate during a lasting overload, and faster once the overload ends', async () => {
    await sample(5, 200)
    const clients = await connectMany(60)
    assert.deepEqual([clients.filter(isConnected).length, metrics()], [0, [2, 60]])
    await sample(1, 200)
    assert.deepEqual(
      clients.map(isConnected),
      clients.map((_, i) => i < 25),
    )
    await sample(1, 0)
    assert.ok(clients.every(isConnected))
    assert.ok(isConnected(await harness.connect('later')))
    assert.deepEqual([metrics(), warnings], [[0, 60], ['node.overloaded']])
  })

  it('does not spend admission slots on clients that have timed out while waiting', async () => {
    await sample(5, 200)
    await connectMany(30)
    await harness.clock.advance(12_000)
    const patient = await harness.connect('patient')
    await sample(1, 200)
    assert.ok(isConnected(patient))
  })

  it('samples less often while the node is quiet, and still detects an overload', async () => {
    await sample(25, 0)
    assert.equal(intervalMs(), 250)
    await sample(5, 200)
    assert.deepEqual([intervalMs(), metrics()], [50, [2, 0]])
    await sample(25, 0)
    await harness.connect('a')
    assert.equal(intervalMs(), 50)
  })

  it('keeps serving connected clients during an overload', async () => {
    const client = await harness.connect('a')
    await sample(5, 200)
    await harness.subscribe(client, 't')
    client.send({ cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false })
    await harness.settle()
    assert.equal(client.of('publish').length, 1)
  })

  it('spreads a burst of CONNECTs over event loop turns, in order and without reporting an overload', async () => {
    const clients = await connectMany(300)
    for (const admitted of [128, 256, 300]) {
      assert.deepEqual(
        clients.map(isConnected),
        clients.map((_, i) => i < admitted),
      )
      endTurn()
      await harness.settle()
    }
    assert.deepEqual([metrics(), warnings], [[0, 0], []])
  })
})
