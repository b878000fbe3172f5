import { DiskShare } from '../../core/disk-share.ts'
import assert from 'node:assert/strict'
import { SeededRandom } from '../../sim/ports/seeded-random.ts'
import type { Delivery, QueueDeclaration } from '../../core/ports/queues.ts'
import type { Publication } from '../../core/publication.ts'
import { queueClientId } from '../../core/queues/queue-names.ts'
import { sumCounters } from '../../core/queues/queue-partitions.ts'
import { OutputScheduler } from '../../src/mqtt/connection/output-scheduler.ts'
import { lateMessageOf } from '../../src/queues/partition/dead-letter.ts'
import { OverlappingSubscriptions } from '../../src/mqtt/session/overlapping-subscriptions.ts'
import { QueueDispatcher } from '../../src/queues/partition/queue-dispatcher.ts'
import { QueuedConnectorMessage } from '../../src/queues/partition/message-origin.ts'
import { QueueSession } from '../../src/queues/partition/queue-session.ts'
import { MemoryStore } from '../../sim/ports/memory-store.ts'
import { defaultOptions, MqttHarness } from '../mqtt/support/mqtt-harness.ts'
import { silentLogger } from '../support/silent-logger.ts'

const message: Publication = {
  topic: 't',
  payload: new Uint8Array(1),
  qos: 1,
  retain: false,
  properties: undefined,
  expiresAtMs: undefined,
  publisher: '',
}

/** These tests remove no expired message. */
const idleSweeper = { add: () => undefined, isMakingRoom: () => false }

/** Opens an unordered queue with one consumer. Its store commits only when the test calls `commit`. */
function openQueue(name: string, options: Partial<QueueDeclaration> = {}) {
  const commits: (() => void)[] = []
  const store = new MemoryStore({ clock: { defer: task => void commits.push(task) } })
  const harness = new MqttHarness({}, store, false)
  const { clock, timeline, journal, room, broker } = harness
  const scheduler = new OutputScheduler(clock)
  journal.onCommitted(() => scheduler.onCommitted())
  const services = {
    router: { local: harness.localRouter },
    discards: harness.localRouter.discards,
    clock,
    timeline,
    journal,
    room,
    diskShare: new DiskShare(clock),
    scheduler,
    sweeper: idleSweeper,
    random: new SeededRandom(1),
    slow: { onQueueShrunk: () => undefined },
    stats: broker.stats,
    windows: broker.windows,
    overlaps: new OverlappingSubscriptions(defaultOptions, silentLogger),
    repeats: broker.repeats,
    options: defaultOptions,
  }
  const declaration = { name, id: name, inflightMax: 10, ...options } as QueueDeclaration
  const declarations = { parts: new Map([[name, declaration]]) }
  const token = { epoch: 1, revision: 1 }
  const session = new QueueSession(queueClientId(name), token, true, services as never, declarations as never)
  session.isJournaled = true
  const ports = {
    clock,
    nodeId: 'a',
    totals: sumCounters([]),
    mayAcknowledge: () => true,
    transfer: () => Promise.resolve(false),
    declaration: () => declaration,
    onLost: () => undefined,
  }
  const dispatcher = new QueueDispatcher(session, ports)
  session.open(declaration)
  session.client = dispatcher
  const delivered: Delivery[] = []
  dispatcher.attach({
    clientId: 'consumer',
    nodeId: 'a',
    credit: 10,
    isConnector: 'connector' in options,
    canAccept: () => true,
    deliver: delivery => delivered.push(delivery) > 0,
  })
  const commit = (): Promise<void> => {
    for (const task of commits.splice(0)) task()
    return harness.settle()
  }
  return { session, dispatcher, clock, delivered, commit, settle: () => harness.settle() }
}

describe('QueueSession', () => {
  for (const when of ['on opening', 'after a block is used up'] as const)
    it(`delivers from positions reserved ${when} only once the reservation is committed`, async () => {
      const { session, delivered, commit, settle } = openQueue('jobs')
      if (when === 'after a block is used up') {
        await commit()
        session.queue.skipTo(session.record().queue?.positionsTo ?? assert.fail('nothing is reserved'))
      }
      session.append(message)
      await settle()
      assert.equal(delivered.length, 0)
      await commit()
      assert.equal(delivered.length, 1)
      // The next message does not wait for its own commit.
      session.append(message)
      await settle()
      assert.equal(delivered.length, 2)
    })

  it('stores a message from a replaced partition in its own queue, unmarked, and not in a consumer group', async () => {
    const late = lateMessageOf({ position: 0, publication: message }, { name: 'jobs', id: 'replaced' })
    const options = { noLocal: false, retainAsPublished: false, subscriptionIdentifiers: [] }
    const [base, group] = [openQueue('jobs'), openQueue('jobs@billing')]
    for (const { session, commit } of [base, group]) {
      session.deliver(late, { ...options, subscriber: session, qos: 1 })
      await commit()
    }
    assert.equal(group.session.queue.size, 0)
    assert.deepEqual(
      base.delivered.map(({ publication }) => [publication.topic, publication.properties]),
      [['t', undefined]],
    )
  })

  it("does not restart a connector's maxAgeMs for a message from a replaced partition", async () => {
    const { session, clock, delivered, commit } = openQueue('out', { connector: {} as never, maxAgeMs: 5000 })
    session.append(message)
    await commit()
    await clock.advance(2000)
    const late = lateMessageOf(delivered[0] as Delivery, { name: 'out', id: 'replaced' })
    const options = { noLocal: false, retainAsPublished: false, subscriptionIdentifiers: [] }
    session.deliver(late, { ...options, subscriber: session, qos: 1 })
    await commit()
    const [first = NaN, second = NaN] = delivered.map(({ publication }) => publication.expiresAtMs)
    assert.ok(Math.abs(second - first) <= 1, `the expiry moved by ${second - first} ms`)
  })

  it('gives a message the same id if its partition stored it before knowing the connector', async () => {
    const ids: string[] = []
    const partition = { id: 'out.3.0', part: { of: { id: 'out' } } as never }
    for (const known of [{ connector: {} as never }, {}]) {
      const { session, delivered, commit } = openQueue('out', { ...partition, ...known })
      session.append({ ...message, id: { incarnation: 7, number: 1 } })
      await commit()
      ids.push(new QueuedConnectorMessage(delivered[0] as Delivery, 't', undefined).id)
    }
    assert.deepEqual(ids, ['out-7-1', 'out-7-1'])
  })

  it('frees no credit when a consumer acknowledges messages of an earlier attachment', async () => {
    const { session, dispatcher, commit } = openQueue('jobs', { inflightMax: 2 })
    const received: Delivery[] = []
    const consumer = {
      clientId: 'again',
      nodeId: 'b',
      credit: 10,
      canAccept: () => true,
      deliver: (delivery: Delivery) => received.push(delivery) > 0,
    }
    dispatcher.attach(consumer)
    for (let count = 0; count < 10; count++) session.append(message)
    await commit()
    for (const position of [100, 101]) dispatcher.settle(consumer, { queueId: 'jobs', position }, 'done')
    await commit()
    assert.equal(received.length, 2)
    dispatcher.settle(consumer, received[0] as Delivery, 'done')
    await commit()
    assert.equal(received.length, 3)
  })

  it('counts the messages that it drops to make room for a migration tail', () => {
    const { clock, journal, room, diskShare, broker, localRouter } = new MqttHarness()
    const slow = { mayExceed: () => false, dropped: () => undefined }
    const services = {
      discards: localRouter.discards,
      clock,
      journal,
      room,
      diskShare,
      slow,
      sweeper: idleSweeper,
      stats: broker.stats,
      options: defaultOptions,
    }
    const declarations = { parts: new Map([['jobs', { name: 'jobs', maxBytes: 25_000 }]]) }
    const token = { epoch: 1, revision: 1 }
    const session = new QueueSession(
      queueClientId('jobs'),
      token,
      true,
      services as never,
      declarations as never,
    )
    const publication: Publication = {
      topic: 't',
      payload: new Uint8Array(10_000),
      qos: 1,
      retain: false,
      properties: undefined,
      expiresAtMs: undefined,
      publisher: '',
    }
    for (let position = 0; position < 5; position++)
      session.addTail({ position, publication, qos: 1, retain: false, subscriptionIdentifiers: [] })
    assert.deepEqual([session.queue.size, session.droppedCount], [2, 3])
  })
})
