import assert from 'node:assert/strict'
import { generate, type Packet } from 'mqtt-packet'
import type { Credentials } from '../../core/ports/access-policy.ts'
import type { Applicant } from '../../core/ports/admission.ts'
import { AdmissionControl } from '../../src/node/admission/admission-control.ts'
import type { MemoryClient } from '../mqtt/support/memory-stream.ts'
import { MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { silentLogger } from '../support/silent-logger.ts'

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index)

describe('Admission control', () => {
  let admission: AdmissionControl
  let nowMs: number
  let idleMs: number
  let tasks: (() => void)[]
  let warnings: unknown[]
  let started: unknown[]
  let rejected: unknown[]

  beforeEach(() => {
    nowMs = idleMs = 0
    ;[tasks, warnings, started, rejected] = [[], [], [], []]
    const defer = (task: () => void): void => void tasks.push(task)
    const schedule = (_delayMs: number, task: () => void) => {
      defer(task)
      return { cancel: () => undefined }
    }
    admission = new AdmissionControl({
      clock: { now: () => nowMs, idleMs: () => idleMs, defer, schedule },
      logger: { ...silentLogger, warn: (_message, { event }) => void warnings.push(event) },
    })
  })

  /** Runs an event loop turn whose I/O takes `ioMs`. Returns the number of applicants that it started. */
  function turn(ioMs = 0): number {
    const before = started.length
    nowMs += ioMs
    for (const task of tasks.splice(0)) task()
    return started.length - before
  }

  function applicant(name: unknown, costMs = 0): Applicant {
    const start = (): void => {
      started.push(name)
      nowMs += costMs
    }
    return { hasLeft: () => false, start, reject: () => void rejected.push(name) }
  }

  function enqueueMany(count: number, more: Partial<Applicant> = {}): void {
    for (const index of range(count)) admission.enqueue('a', { ...applicant(index), ...more })
    turn()
  }

  it('delays nothing on an idle node, however many admitted clients never finish', () => {
    for (let index = 0; index < 1000; index++) {
      admission.noteAccepted(64)
      assert.ok(admission.admitsHandshake())
      turn(1)
      turn(1)
      assert.equal(tasks.length, 0)
    }
  })

  it('starts fewer clients after long turns, but never none, and more again after short ones', () => {
    enqueueMany(1000)
    assert.deepEqual(
      range(7).map(() => turn(150)),
      [128, 64, 32, 16, 16, 16, 16],
    )
    assert.deepEqual(
      range(5).map(() => turn(600)),
      [16, 8, 4, 2, 2],
    )
    assert.deepEqual(
      range(3).map(() => turn(1)),
      [2, 3, 4],
    )
  })

  it('serves the newest first and reports an overload only while clients wait for long', () => {
    for (const index of range(4)) admission.enqueue('a', applicant(index, 10))
    turn()
    turn()
    turn(1000)
    assert.deepEqual([admission.isOverloaded, admission.admitsHandshake()], [true, false])
    turn()
    turn()
    assert.deepEqual([started, warnings, admission.delayedCount], [[0, 3, 2, 1], ['node.overloaded'], 3])
    assert.deepEqual([admission.isOverloaded, admission.admitsHandshake()], [false, true])
  })

  it('serves a listener beside one that is flooded and one whose threads are busy', () => {
    admission.enqueue('busy', { ...applicant('busy'), isBlocked: () => true })
    for (const index of range(500)) admission.enqueue('flooded', applicant(index))
    admission.enqueue('quiet', applicant('quiet'))
    turn()
    turn()
    assert.deepEqual(started.slice(0, 3), [0, 'quiet', 1])
  })

  it('rejects the oldest clients of a full queue, and all that wait for too long', () => {
    enqueueMany(32_770, { isBlocked: () => true })
    turn()
    assert.deepEqual(rejected, [0, 1])
    nowMs += 30_000
    while (tasks.length > 0) turn()
    assert.deepEqual([rejected.length, started.length], [32_770, 0])
  })

  it('keeps completing handshakes when clients arrive at five times its capacity', () => {
    const [costMs, arrivalIntervalMs, timeoutMs, durationMs] = [10, 2, 5000, 30_000]
    let inTime = 0
    for (let arrivalMs = 0; nowMs < durationMs; turn(0.5))
      for (const polledAtMs = nowMs; arrivalMs <= polledAtMs; arrivalMs += arrivalIntervalMs) {
        const deadlineMs = arrivalMs + timeoutMs
        const hasLeft = (): boolean => nowMs > deadlineMs
        const start = (): void => {
          nowMs += costMs
          if (!hasLeft()) inTime++
        }
        admission.noteAccepted(64)
        if (admission.admitsHandshake()) start()
        else admission.enqueue('a', { ...applicant(arrivalMs), hasLeft, start })
      }
    assert.ok(inTime > (0.9 * durationMs) / costMs, `${inTime} handshakes`)
  })

  it('queues new work while the kernel or the primary process has an old backlog', () => {
    const state = (): boolean[] => [admission.isOverloaded, admission.admitsHandshake()]
    for (const acceptsPerTurn of [10, 64, 0]) {
      for (let turns = 0; turns < 30; turns++) {
        range(acceptsPerTurn).forEach(() => admission.noteAccepted(64))
        turn(50)
      }
      assert.deepEqual(state(), [acceptsPerTurn === 64, acceptsPerTurn < 64])
    }
    admission.noteHandedOver(1000)
    assert.deepEqual(state(), [true, false])
  })

  it('limits the CONNECTs in progress, but not those that merely wait', () => {
    const clients = range(1000).map(index => ({
      state: index < 128 ? 'claiming' : 'new',
      stream: {},
      continueReading() {
        this.state = 'claiming'
        started.push(index)
      },
      abort: () => undefined,
    }))
    assert.equal(clients.filter(client => admission.admitsConnect(client, '', true)).length, 128)
    const startsIn = (count: number, ioMs = 0): number => range(count).reduce(sum => sum + turn(ioMs), 0)
    assert.equal(startsIn(3, 50), 128)
    assert.equal(startsIn(3, 50), 0)
    for (const [index, state] of ['connected', 'closed', 'authenticating'].entries())
      clients[index]!.state = state
    assert.equal(startsIn(3), 3)
    idleMs += 20
    assert.equal(startsIn(4), 256)
    assert.equal(startsIn(45, 50), 256)
  })

  it('allows fewer CONNECTs in progress after long turns', () => {
    enqueueMany(1, { isBlocked: () => true })
    range(6).forEach(() => turn(600))
    for (const index of range(100)) {
      const continueReading = (): void => {
        client.state = 'claiming'
        started.push(index)
      }
      const client = { state: 'new', stream: {}, continueReading, abort() {} }
      admission.admitsConnect(client, '', true)
    }
    range(19).forEach(() => turn(101))
    assert.equal(started.length, 32)
  })

  it('queues the rest of a burst once its turn has become long', () => {
    let admitted = 0
    for (; admission.admitsHandshake(); admitted++) nowMs += 30
    assert.equal(admitted, 4)
  })

  describe('of MQTT clients', () => {
    let harness: MqttHarness
    const isConnected = (client: MemoryClient): boolean => client.of('connack').length > 0

    beforeEach(() => {
      harness = new MqttHarness()
      harness.admission = admission
    })

    async function turns(...durationsMs: number[]): Promise<void> {
      for (const ioMs of durationsMs) turn(ioMs)
      await harness.settle()
    }

    it('spreads bursts of CONNECTs and of closes over turns, in order and without reporting an overload', async () => {
      const clients: MemoryClient[] = []
      for (const index of range(300)) clients.push(await harness.connect(`client-${index}`))
      turn()
      for (const admitted of [128, 256, 300]) {
        assert.deepEqual(
          clients.map(isConnected),
          range(300).map(index => index < admitted),
        )
        await turns(0)
        if (admitted > 128) await turns(0)
      }
      for (const client of clients) client.vanish()
      for (const closed of [128, 256, 300]) {
        assert.equal(harness.broker.stats.connectionsClosed, closed)
        await turns(0)
      }
      assert.deepEqual([admission.delayedCount, warnings], [0, []])
    })

    it('spreads a wave of keep-alive timeouts over turns, and spares a client that is heard meanwhile', async () => {
      const clients: MemoryClient[] = []
      for (const index of range(300)) {
        clients.push(await harness.connect(`client-${index}`, { keepalive: 10 }))
        turn()
      }
      for (const client of clients) client.send({ cmd: 'pingreq' })
      while (harness.broker.stats.connectionsClosed === 0) await harness.clock.advance(100)
      clients.at(-1)!.send({ cmd: 'pingreq' })
      for (const closed of [128, 256, 299]) {
        assert.equal(harness.broker.stats.connectionsClosed, closed)
        await turns(0)
      }
    })

    it('abandons the queued password check of a client that gives up, unless it has published', async () => {
      const checks: Credentials[] = []
      harness.broker.setAccess({ credentials: { check: credentials => void checks.push(credentials) } })
      const subscribe: Packet = { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 'c', qos: 0 }] }
      const publish: Packet = { cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false }
      for (const [packet, waitMs] of [
        [subscribe, 5000],
        [subscribe, 0],
        [publish, 5000],
      ] as const) {
        const client = harness.open(4)
        client.sendBytes(Buffer.concat([generate({ cmd: 'connect', clientId: 'device' }), generate(packet)]))
        await harness.clock.advance(waitMs)
        client.vanish()
      }
      assert.deepEqual(
        checks.map(check => check.isAbandoned),
        [true, false, false],
      )
    })

    it('reads only a bounded amount behind a waiting CONNECT', async () => {
      admission.noteStall()
      const client = await harness.connect('device')
      assert.equal(client.isPaused, false)
      range(2048).forEach(() => client.send({ cmd: 'pingreq' }))
      assert.equal(client.isPaused, true)
    })

    it('publishes a wave of wills in small portions during an overload, but all of them', async () => {
      const will = { topic: 'status', payload: Buffer.from('offline'), qos: 1, retain: false } as const
      const clients: MemoryClient[] = []
      for (const index of range(100)) clients.push(await harness.connect(`client-${index}`, { will }))
      const { wills } = harness.broker.sessions
      const unconfirmed: (() => void)[] = []
      wills.publisher.publish = () => new Promise(confirm => unconfirmed.push(confirm))
      wills.setSuspended(true) // makes the wills wait
      for (const client of clients) client.vanish()
      admission.noteHandedOver(1000)
      wills.setSuspended(false)
      for (const portion of [16, 16, 16, 16, 16, 16, 4]) {
        await harness.settle()
        assert.equal(unconfirmed.length, portion)
        for (const confirm of unconfirmed.splice(0)) confirm()
      }
    })

    it('holds back the wills of a wave of lost connections before any client has returned', async () => {
      const will = { topic: 'status', payload: Buffer.from('offline'), qos: 1, retain: false } as const
      const clients: MemoryClient[] = []
      for (const index of range(100)) clients.push(await harness.connect(`client-${index}`, { will }))
      let unconfirmed = 0
      harness.broker.sessions.wills.publisher.publish = () => new Promise(() => unconfirmed++)
      for (const client of clients) client.vanish()
      await harness.settle()
      assert.equal(unconfirmed, 32 + 16)
    })

    it('publishes the wills of absent clients in small portions while a returning client waits for its own', async () => {
      const will = { topic: 'status', payload: Buffer.from('offline'), qos: 1, retain: false } as const
      const clients: MemoryClient[] = []
      for (const index of range(100)) clients.push(await harness.connect(`client-${index}`, { will }))
      const { wills } = harness.broker.sessions
      const publishers: string[] = []
      wills.publisher.publish = ({ publication }) => new Promise(() => publishers.push(publication.publisher))
      wills.setSuspended(true)
      for (const client of clients) client.vanish()
      await turns(0)
      nowMs += 5000 // ends the wave of closes
      wills.setSuspended(false)
      wills.expedite('client-99', () => undefined)
      await harness.settle()
      assert.deepEqual([publishers[0], publishers.length], ['client-99', 17])
    })

    it('does not process the CONNECT of a client whose close is read in the next turn', async () => {
      admission.noteStall()
      const impatient = await harness.connect('impatient')
      const patient = await harness.connect('patient')
      await turns(0)
      impatient.vanish()
      await turns(0)
      assert.deepEqual([isConnected(patient), harness.broker.stats.connectsReceived], [true, 1])
    })

    it('does not let an older CONNECT take over a newer connection', async () => {
      admission.noteStall()
      const older = await harness.connect('device')
      const newer = await harness.connect('device')
      await turns(0, 2000)
      assert.deepEqual([older.isClosed, newer.isClosed, isConnected(newer)], [true, false, true])
    })

    it('serves a sensor that publishes and closes without awaiting CONNACK, while other CONNECTs wait', async () => {
      const backend = await harness.connect('backend')
      admission.noteStall()
      await harness.subscribe(backend, 't')
      const subscribe: Packet = {
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic: 'c'.repeat(200), qos: 0 }],
      }
      const publish: Packet = { cmd: 'publish', topic: 't', payload: 'x', qos: 0, dup: false, retain: false }
      for (const [index, rest] of [[publish], [subscribe, publish], [subscribe]].entries()) {
        const sensor = harness.open(4)
        const packets: Packet[] = [{ cmd: 'connect', clientId: `sensor-${index}` }, ...rest]
        sensor.sendBytes(Buffer.concat(packets.map(packet => generate(packet))))
        sensor.vanish()
      }
      await turns(0, 0)
      assert.deepEqual([backend.of('publish').length, harness.broker.stats.connectsReceived], [2, 3])
    })
  })
})
