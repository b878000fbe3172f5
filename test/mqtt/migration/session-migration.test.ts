import assert from 'node:assert/strict'
import type { Packet } from 'mqtt-packet'
import type { QoS } from '../../../core/qos.ts'
import { limits } from '../../../core/limits.ts'
import { FIRST_WILL_NUMBER } from '../../../core/publication.ts'
import {
  ACCEPT_TIMEOUT_MS,
  MigrationCluster,
  textsOf,
  type MigrationNode,
} from '../../support/migration-cluster.ts'
import type { MemoryClient } from '../support/memory-stream.ts'

/** Long enough for a migrated session to stop waiting for a live previous owner. */
const AFTER_TAIL_WAIT_MS = limits.tailWaitMs + 1000

const range = (count: number, from = 0): string[] =>
  Array.from({ length: count }, (_, index) => `${from + index}`)

describe('Migration and node failure: a session', function () {
  this.timeout(30_000)
  let cluster: MigrationCluster
  let a: MigrationNode
  let b: MigrationNode
  let c: MigrationNode

  beforeEach(async () => {
    cluster = new MigrationCluster()
    ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
  })

  /** Connects a client, subscribes it (by default to `t/#`), and waits for the route to propagate. */
  async function subscriber(
    node: MigrationNode,
    qos: QoS = 1,
    clientId = 'x',
    topic = 't/#',
  ): Promise<MemoryClient> {
    const client = node.dial(clientId)
    await cluster.advance(20)
    subscribe(client, topic, qos)
    await cluster.advance(100)
    return client
  }

  /** Migrates the session for a client that leaves before CONNACK. A client that left at once would cause no migration. */
  async function moveOffline(node: MigrationNode): Promise<void> {
    const client = node.dial('x')
    for (let waitedMs = 0; cluster.recordOf('x')?.node !== node.nodeId; waitedMs++) {
      assert.ok(waitedMs < 5000, 'the session does not migrate')
      await cluster.advance(1)
    }
    client.vanish()
  }

  /** A PUBLISH that is repeated with DUP under the same packet identifier before PUBREL is the same message. */
  function countQos2Messages(connections: readonly MemoryClient[]): number {
    const unreleased = new Set<number | undefined>()
    let count = 0
    for (const packet of connections.flatMap(({ received }) => received)) {
      if (packet.cmd === 'pubrel') unreleased.delete(packet.messageId)
      if (packet.cmd !== 'publish' || (packet.dup && unreleased.has(packet.messageId))) continue
      unreleased.add(packet.messageId)
      count++
    }
    return count
  }

  function subscribe(client: MemoryClient, topic: string, qos: QoS): void {
    client.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic, qos, nl: false, rap: true, rh: 0 }],
      properties: { subscriptionIdentifier: 7 },
    })
  }

  const acknowledging = (client: MemoryClient): MemoryClient => cluster.acknowledging(client)

  const presentOf = (client: MemoryClient): boolean | undefined => client.of('connack')[0]?.sessionPresent

  function isGoneFrom(node: MigrationNode): boolean {
    return !node.broker.sessions.held.has('x')
  }

  async function rowsOf(node: MigrationNode): Promise<string[]> {
    const keys: string[] = []
    await node.journal.load(stored => keys.push(stored.session.clientId))
    return keys
  }

  for (const count of [1, 100, 10_000]) {
    it(`keeps its ${count} queued messages and its subscription options when it migrates`, async () => {
      const client = await subscriber(a)
      client.vanish()
      for (const text of range(count)) b.publish('t/1', text)
      await cluster.advance(50)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(3000)
      assert.equal(presentOf(again), true)
      assert.deepEqual(textsOf(again), range(count))
      assert.ok(again.of('publish').every(({ properties }) => properties?.subscriptionIdentifier === 7))
      assert.ok(isGoneFrom(a))
      assert.deepEqual(await rowsOf(a), [])
      again.received.length = 0
      a.publish('t/2', 'after', 1, { retain: true })
      await cluster.advance(100)
      assert.deepEqual(textsOf(again), ['after'])
      assert.equal(again.of('publish')[0]?.retain, true)
    })
  }

  it('gets no retained message after a newer one from its tail, if it subscribes again while it migrates', async () => {
    const publisher = b.dial('publisher')
    await cluster.advance(20)
    for (const topic of ['t/1', 't/2'])
      publisher.send({
        cmd: 'publish',
        topic,
        payload: `stored ${topic}`,
        qos: 1,
        messageId: 1,
        retain: true,
        dup: false,
      })
    await cluster.advance(100)
    const client = await subscriber(a)
    client.vanish()
    b.routeDelayMs = 1000
    const again = acknowledging(b.dial('x'))
    await cluster.advance(100)
    again.received.length = 0
    subscribe(again, 't/#', 1)
    await cluster.advance(400)
    c.publish('t/1', 'live')
    await cluster.advance(3000)
    assert.deepEqual(textsOf(again), ['live', 'stored t/2'])
  })

  it('migrates even if it is larger than the send queue to the peer', async () => {
    const client = await subscriber(a)
    client.vanish()
    const size = Math.ceil(limits.peerQueueBytesMax / 100)
    for (let number = 0; number < 250; number++) b.publish('t/1', `${number} `.padEnd(size, '.'))
    await cluster.advance(50)
    const again = acknowledging(b.dial('x'))
    await cluster.advance(3000)
    assert.equal(presentOf(again), true)
    assert.deepEqual(
      textsOf(again).map(text => Number.parseInt(text)),
      range(250).map(Number),
    )
  })

  it('causes no journal writes on its new owner after that broker has stopped', async () => {
    ;(await subscriber(a, 2)).vanish()
    const again = acknowledging(b.dial('x'))
    await cluster.advance(20)
    b.publish('t/1', 'while the tail is open', 2)
    await cluster.advance(5000)
    assert.deepEqual([textsOf(again), isGoneFrom(a)], [['while the tail is open'], true])
    b.broker.stop()
    const { appended } = b.journal
    await cluster.advance(120_000)
    assert.equal(b.journal.appended, appended)
  })

  it('resends in-flight messages after a migration with DUP and the same packet identifiers, within the new Receive Maximum', async () => {
    const client = await subscriber(a, 2)
    for (const text of range(30)) a.publish('t/1', text, text === '0' ? 1 : 2)
    await cluster.advance(50)
    const before = client.of('publish')
    assert.equal(before.length, 8) // inflightMax
    client.send({ cmd: 'pubrec', messageId: before[1]?.messageId ?? 0 })
    await cluster.advance(20)
    const again = b.dial('x', { properties: { receiveMaximum: 5, sessionExpiryInterval: 3600 } })
    await cluster.advance(3000)
    const after = again.of('publish')
    assert.deepEqual(
      [after.length, again.of('pubrel').map(({ messageId }) => messageId)],
      [4, [before[1]?.messageId]],
    )
    const sentBefore = before.filter((_, index) => index !== 1).slice(0, 4)
    assert.deepEqual(
      after.map(({ messageId, dup, payload }) => [messageId, dup, String(payload)]),
      sentBefore.map(({ messageId, payload }) => [messageId, true, String(payload)]),
    )
  })

  it('keeps the identifiers of received QoS 2 messages that await PUBREL when it migrates', async () => {
    const client = await subscriber(a)
    client.send({
      cmd: 'publish',
      topic: 't/own',
      payload: 'once',
      qos: 2,
      messageId: 9,
      dup: false,
      retain: false,
    })
    await cluster.advance(50)
    assert.equal(client.of('pubrec').length, 1)
    const again = acknowledging(b.dial('x'))
    await cluster.advance(100)
    again.send({
      cmd: 'publish',
      topic: 't/own',
      payload: 'once',
      qos: 2,
      messageId: 9,
      dup: true,
      retain: false,
    })
    await cluster.advance(3000)
    assert.equal(again.of('pubrec').length, 1)
    assert.deepEqual(textsOf(again), ['once'])
    again.send({ cmd: 'pubrel', messageId: 9 })
    await cluster.advance(50)
    assert.equal(again.of('pubcomp')[0]?.reasonCode ?? 0, 0)
  })

  it('does not leave its owner while that node waits for a peer to accept a message from the session’s client', async () => {
    const client = await subscriber(a)
    const other = c.dial('other')
    await cluster.advance(20)
    other.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [{ topic: 'u', qos: 2, nl: false, rap: false, rh: 0 }],
    })
    await cluster.advance(100)
    c.gate.hold('a') // a does not learn that c has accepted the message
    client.send({ cmd: 'publish', topic: 'u', payload: 'm', qos: 2, messageId: 9, dup: false, retain: false })
    await cluster.advance(20)
    const again = b.dial('x')
    await cluster.advance(1000)
    assert.equal(again.of('connack').length, 0)
    assert.equal(cluster.recordOf('x')?.node, 'a')
  })

  for (const qos of [1, 2] as const) {
    it(`receives messages published during the migration in order${qos === 2 ? ', once' : ''}, at QoS ${qos}`, async () => {
      const client = acknowledging(await subscriber(a, qos))
      const accepted: { isAccepted: boolean }[] = []
      let number = 0
      const flow = cluster.clock.repeat(3, () => void accepted.push(c.publish('t/1', `${number++}`, qos)))
      await cluster.advance(100)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(3000)
      const third = acknowledging(a.dial('x'))
      await cluster.advance(3000)
      flow.cancel()
      await cluster.advance(3000)
      assert.ok(accepted.every(({ isAccepted }) => isAccepted))
      assert.deepEqual([presentOf(again), presentOf(third)], [true, true])
      const texts = [...textsOf(client), ...textsOf(again), ...textsOf(third)]
      const first = texts.filter((text, index) => texts.indexOf(text) === index)
      assert.deepEqual(first, range(number))
      if (qos === 2) assert.equal(countQos2Messages([client, again, third]), number)
      assert.ok(isGoneFrom(b))
      assert.deepEqual(await rowsOf(b), [])
    })
  }

  for (const pauseMs of [10, 35, 60, 150, 700]) {
    it(`receives QoS 2 messages exactly once and in order while its client changes nodes every ${pauseMs} + 40 ms`, async () => {
      let client = acknowledging(await subscriber(a, 2))
      const texts: string[] = []
      const open = new Map<number, string>()
      const repeated: string[] = []
      /**
       * Deduplicates as a client does: a PUBLISH repeated under the same packet identifier before PUBREL is the same
       * message.
       */
      const listen = (): void => {
        const { onReceived } = client
        client.onReceived = packet => {
          const messageId = packet.messageId ?? 0
          if (packet.cmd === 'publish' && open.get(messageId) !== String(packet.payload)) {
            if (texts.includes(String(packet.payload))) repeated.push(String(packet.payload))
            else texts.push(String(packet.payload))
            open.set(messageId, String(packet.payload))
          }
          if (packet.cmd === 'pubrel') open.delete(messageId)
          onReceived?.(packet)
        }
      }
      listen()
      let sent = 0
      const flow = cluster.clock.repeat(3, () => void c.publish('t/1', `${sent++}`, 2))
      for (const node of [b, a, c, b, c, a, b, a, b, c]) {
        await cluster.advance(pauseMs)
        client = acknowledging(node.dial('x'))
        listen()
        await cluster.advance(40)
        assert.equal(presentOf(client), true)
      }
      flow.cancel()
      await cluster.advance(5000)
      assert.deepEqual([texts, repeated], [range(sent), []])
    })
  }

  describe('that migrates (route changes and the migration tail)', () => {
    it('receives a message that another node spooled for its old owner, even if the link between them recovers much later', async () => {
      const client = acknowledging(await subscriber(a, 2))
      client.vanish()
      c.gate.hold('a')
      const outcome = c.publish('t/1', 'late', 2)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
      assert.equal(outcome.isAccepted, true) // it is in the outbox of c
      const again = acknowledging(b.dial('x'))
      await cluster.advance(limits.tailWaitMs + 20_000)
      assert.equal(presentOf(again), true)
      c.publish('t/1', 'direct', 2)
      await cluster.advance(1000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['direct'], false])
      c.gate.release('a')
      await cluster.advance(2000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['direct', 'late'], true])
    })

    it('receives messages in flight to its old owner before newer ones', async () => {
      const client = acknowledging(await subscriber(a, 2))
      client.vanish()
      c.gate.hold('a')
      c.publish('t/1', '0', 2)
      await cluster.advance(100)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(1000)
      c.publish('t/1', '1', 2)
      await cluster.advance(500)
      assert.deepEqual(textsOf(again), [])
      c.gate.release('a')
      await cluster.advance(200)
      assert.deepEqual([textsOf(again), b.broker.stats.tailsLate], [['0', '1'], 0])
    })

    it('receives messages in order even if it migrates again before the earliest one reaches its first owner', async () => {
      const client = acknowledging(await subscriber(a, 2))
      client.vanish()
      c.gate.hold('a')
      c.publish('t/1', '0', 2)
      await cluster.advance(100)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(500)
      c.publish('t/1', '1', 2)
      await cluster.advance(100)
      const third = acknowledging(c.dial('x'))
      await cluster.advance(50)
      c.publish('t/1', '2', 2) // also routed to the previous owners a and b
      await cluster.advance(500)
      assert.deepEqual([textsOf(again), presentOf(third), textsOf(third)], [[], true, []])
      c.gate.release('a')
      await cluster.advance(500)
      assert.deepEqual([textsOf(third), c.broker.stats.tailsLate], [['0', '1', '2'], 0])
    })

    it('stays marked as handed over on its old owner while the tail is open, even after that node restarts', async () => {
      acknowledging(await subscriber(a, 2)).vanish()
      c.gate.hold('a')
      const given = (): unknown[] =>
        a.broker.sessions.held.leaving().map(({ departure }) => departure.isHandedOver)
      acknowledging(b.dial('x'))
      await cluster.advance(1000)
      assert.deepEqual(given(), [true])
      await cluster.kill(a)
      a = await cluster.restart(a)
      assert.deepEqual(given(), [true])
    })

    it('does not get its withdrawn routes back when its old owner restarts before the tail has ended', async () => {
      acknowledging(await subscriber(a, 2)).vanish()
      const routes = (): number | undefined => a.broker.sessions.held.get('x')?.subscriptions.size
      // The new owner postpones every tail frame, so the old owner keeps the session.
      b.broker.sessions.tails.take = () => 'later'
      acknowledging(b.dial('x'))
      await cluster.advance(1500)
      assert.equal(routes(), 0)
      await cluster.kill(a)
      a = await cluster.restart(a)
      assert.equal(routes(), 0)
    })

    it('does not wait again, after a second migration, for a migration tail that has already timed out', async () => {
      const client = acknowledging(await subscriber(a, 2))
      client.vanish()
      c.gate.hold('a')
      const again = acknowledging(b.dial('x'))
      await cluster.advance(500)
      c.publish('t/1', '0', 2)
      await cluster.advance(limits.tailWaitMs - 1000)
      assert.deepEqual(textsOf(again), [])
      await cluster.advance(1000)
      assert.deepEqual([textsOf(again), b.broker.stats.tailsLate], [['0'], 1])
      const third = acknowledging(c.dial('x'))
      await cluster.advance(200)
      c.publish('t/1', '1', 2)
      await cluster.advance(200)
      assert.deepEqual([presentOf(third), textsOf(third), c.broker.stats.tailsLate], [true, ['1'], 0])
    })

    it('receives messages in order even if a message on another topic reaches the new owner directly for another session', async () => {
      const client = acknowledging(await subscriber(a, 2))
      await subscriber(b, 2, 'still', 't/other')
      client.vanish()
      c.gate.hold('a')
      const again = acknowledging(b.dial('x'))
      while (presentOf(again) === undefined) await cluster.advance(1)
      c.publish('t/other', 'both ways', 2)
      c.publish('t/1', '0', 2) // c does not know yet that b is subscribed
      await cluster.advance(500)
      c.publish('t/1', '1', 2)
      await cluster.advance(500)
      c.gate.release('a')
      await cluster.advance(500)
      assert.deepEqual([textsOf(again), b.broker.stats.tailsLate], [['both ways', '0', '1'], 0])
    })

    it('receives messages in order even if the old owner’s copy of the first one has expired and the new owner’s has not', async () => {
      acknowledging(await subscriber(a, 2)).vanish()
      await subscriber(b, 2, 'still', 't/1')
      c.gate.hold('a')
      c.gate.hold('b')
      c.publish('t/1', 'expiring', 1, { expiresAtMs: cluster.clock.wallNow() + 600 })
      c.publish('t/1', 'later', 1)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(650)
      c.gate.release('b')
      a.transport.disconnect('c') // c resends after reconnecting, when the first message has already expired
      await cluster.advance(1)
      c.gate.release('a')
      await cluster.advance(1000)
      assert.deepEqual([textsOf(again), b.broker.stats.tailsLate], [['expiring', 'later'], 0])
    })

    it('receives messages in order when one is published on the new owner and the next on a node that knows only the old route', async () => {
      acknowledging(await subscriber(a, 2)).vanish()
      const again = acknowledging(b.dial('x'))
      while (presentOf(again) === undefined) await cluster.advance(1)
      b.publish('t/1', '0', 2)
      await cluster.advance(10)
      c.publish('t/1', '1', 2)
      await cluster.advance(500)
      assert.deepEqual([textsOf(again), b.broker.stats.tailsLate], [['0', '1'], 0])
    })

    it('receives messages in order even if its subscription had not yet propagated to the new owner', async () => {
      a.routeDelayMs = 500
      const client = acknowledging(a.dial('x'))
      await cluster.advance(20)
      subscribe(client, 't/#', 2)
      await cluster.advance(20)
      client.vanish()
      c.gate.hold('a') // keeps a's migration tail open
      const again = acknowledging(b.dial('x'))
      let number = 0
      const flow = cluster.clock.repeat(20, () => void b.publish('t/1', `${number++}`, 2))
      await cluster.advance(1000)
      flow.cancel()
      c.gate.release('a')
      await cluster.advance(500)
      const [first, ...more] = textsOf(again)
      assert.deepEqual([presentOf(again), first === undefined], [true, false])
      assert.deepEqual(more, range(number).slice(Number(first) + 1))
    })

    it('waits at most two seconds for its subscriptions to propagate before migrating', async () => {
      a.routeDelayMs = 60_000
      const client = acknowledging(a.dial('x'))
      await cluster.advance(20)
      subscribe(client, 't/#', 2)
      await cluster.advance(20)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(1900)
      assert.equal(presentOf(again), undefined)
      await cluster.advance(200)
      assert.equal(presentOf(again), true)
    })

    it('does not receive a message that expired while the migration was waiting', async () => {
      a.routeDelayMs = 1500
      const client = acknowledging(a.dial('x'))
      await cluster.advance(20)
      subscribe(client, 't/#', 1)
      await cluster.advance(20)
      client.vanish()
      await cluster.advance(20)
      a.publish('t/1', 'fading', 1, { expiresAtMs: cluster.clock.wallNow() + 1000 })
      a.publish('t/1', 'lasting', 1, { expiresAtMs: cluster.clock.wallNow() + 5000 })
      const again = acknowledging(b.dial('x'))
      await cluster.advance(2000)
      assert.deepEqual([presentOf(again), textsOf(again)], [true, ['lasting']])
    })

    it('loses an expired QoS 2 message only once, although a tail repeats it after a restart', async () => {
      acknowledging(await subscriber(a, 2)).vanish()
      c.gate.hold('a') // keeps a's migration tail open
      c.publish('t/1', 'owed', 2)
      await moveOffline(b)
      await cluster.advance(100)
      b.publish('t/1', 'fading', 2, { expiresAtMs: cluster.clock.wallNow() + 500 })
      c.publish('t/1', 'fading too', 2, { expiresAtMs: cluster.clock.wallNow() + 500 })
      await cluster.advance(3000)
      assert.equal(b.broker.stats.droppedExpired, 2)
      await cluster.kill(b)
      b = await cluster.restart(b)
      c.gate.release('a')
      const again = acknowledging(b.dial('x'))
      await cluster.advance(5000)
      assert.deepEqual([textsOf(again), b.broker.stats.droppedExpired, isGoneFrom(a)], [['owed'], 0, true])
    })

    it('receives a message that its new owner had already delivered to others, even after that node restarts', async () => {
      const still = acknowledging(await subscriber(b, 2, 'still'))
      await subscriber(c, 1, 'reader', 'r/#')
      const client = acknowledging(await subscriber(a, 2))
      a.gate.hold('c')
      client.send({
        cmd: 'publish',
        topic: 'r/1',
        payload: 'owed',
        qos: 1,
        messageId: 9,
        dup: false,
        retain: false,
      })
      await cluster.advance(10)
      client.vanish()
      const dialled = b.dial('x')
      await cluster.advance(100) // the migration waits until c accepts the client's PUBLISH
      c.publish('t/1', 'followed', 2)
      await cluster.advance(100)
      assert.deepEqual([textsOf(still), presentOf(dialled)], [['followed'], undefined])
      a.gate.release('c')
      while (presentOf(dialled) === undefined) await cluster.advance(1)
      dialled.vanish()
      await cluster.kill(b)
      b = await cluster.restart(b)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(5000)
      assert.deepEqual([presentOf(again), textsOf(again), isGoneFrom(a)], [true, ['followed'], true])
    })

    describe('after the publisher’s node has restarted with a message for the old owner in its outbox', () => {
      let client: MemoryClient

      /** The publisher's node has message 0 in its outbox for the old owner, and has sent message 1 directly to the new owner. */
      beforeEach(async () => {
        acknowledging(await subscriber(a, 2)).vanish()
        c.gate.hold('a')
        c.publish('t/1', '0', 2)
        await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
        await cluster.kill(c)
        client = acknowledging(b.dial('x'))
        await cluster.advance(1000)
        a.publish('t/1', 'meanwhile', 2)
        await cluster.advance(100)
        assert.deepEqual(textsOf(client), ['meanwhile'])
        c = await cluster.boot('c', c.disk)
        c.gate.hold('a')
        await cluster.advance(100)
        c.publish('t/1', '1', 2)
        await cluster.advance(1000)
        assert.deepEqual(textsOf(client), ['meanwhile'])
      })

      it('receives the message from the outbox before those published later', async () => {
        c.gate.release('a')
        await cluster.advance(500)
        c.publish('t/1', '2', 2)
        await cluster.advance(500)
        assert.deepEqual([textsOf(client), isGoneFrom(a)], [['meanwhile', '0', '1', '2'], true])
        assert.equal(b.broker.stats.tailsLate, 0)
      })

      it('waits at most 30 seconds for the message from the outbox, and does not delay later messages again', async () => {
        await cluster.advance(limits.tailWaitMs - 900)
        assert.deepEqual([textsOf(client), b.broker.stats.tailsLate], [['meanwhile', '1'], 1])
        c.publish('t/1', '2', 2)
        await cluster.advance(100)
        assert.deepEqual(textsOf(client), ['meanwhile', '1', '2'])
        c.gate.release('a')
        await cluster.advance(500)
        assert.deepEqual(textsOf(client), ['meanwhile', '1', '2', '0'])
        assert.ok(isGoneFrom(a))
      })

      it('receives the messages in order after migrating to the publisher’s node', async () => {
        const there = acknowledging(c.dial('x'))
        await cluster.advance(200)
        assert.deepEqual([presentOf(there), textsOf(there)], [true, []])
        c.gate.release('a')
        await cluster.advance(1000)
        assert.deepEqual([textsOf(there), c.broker.stats.tailsLate], [['0', '1'], 0])
      })

      it('receives the messages in order even if its new owner restarts meanwhile', async () => {
        await cluster.kill(b)
        b = await cluster.restart(b)
        client = acknowledging(b.dial('x'))
        await cluster.advance(500)
        assert.deepEqual([presentOf(client), textsOf(client)], [true, []])
        c.gate.release('a')
        await cluster.advance(1000)
        assert.deepEqual([textsOf(client), b.broker.stats.tailsLate], [['0', '1'], 0])
      })
    })

    for (const way of ['its old owner', 'a fourth node']) {
      it(`receives messages in order if their publisher migrates to ${way} from a restarted node that spooled the first one`, async () => {
        const d = await cluster.boot('d', new Map())
        await cluster.advance(200)
        acknowledging(await subscriber(a, 2)).vanish()
        const publisher = c.dial('p')
        await cluster.advance(20)
        c.gate.hold('a')
        publisher.send(publishOf('0', false))
        await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
        assert.equal(publisher.of('pubrec').length, 1)
        await cluster.kill(c)
        const client = acknowledging(b.dial('x'))
        await cluster.advance(3000)
        c = await cluster.boot('c', c.disk)
        c.gate.hold('a')
        d.gate.delay('a', 20)
        const moved = (way === 'a fourth node' ? d : a).dial('p')
        while (presentOf(moved) === undefined) await cluster.advance(1)
        moved.send(publishOf('1', false, 2))
        await cluster.advance(500)
        c.gate.release('a')
        await cluster.advance(1000)
        assert.deepEqual([presentOf(moved), textsOf(client), isGoneFrom(a)], [true, ['0', '1'], true])
        assert.equal(b.broker.stats.tailsLate, 0)
      })
    }

    it('increments stats.tailsLate if it returns to the old owner before a message in flight arrives there', async () => {
      const client = acknowledging(await subscriber(a, 2))
      client.vanish()
      c.gate.hold('a')
      c.publish('t/1', 'late', 2)
      await cluster.advance(100)
      acknowledging(b.dial('x'))
      await cluster.advance(500)
      const back = acknowledging(a.dial('x'))
      await cluster.advance(500)
      assert.deepEqual([presentOf(back), a.broker.stats.tailsLate], [true, 1])
    })

    it('receives no duplicate when an outbox later delivers the same message to its new owner for another session', async () => {
      const client = acknowledging(await subscriber(b, 2))
      const still = acknowledging(await subscriber(a, 2, 'still'))
      c.gate.hold('a')
      c.publish('t/1', 'once', 2)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
      assert.deepEqual([textsOf(client), textsOf(still)], [['once'], []])
      const again = acknowledging(a.dial('x'))
      await cluster.advance(5000)
      assert.ok(isGoneFrom(b))
      c.gate.release('a')
      await cluster.advance(2000)
      assert.deepEqual([textsOf(again), textsOf(still)], [[], ['once']])
    })

    it('receives the migration tail after a partition between the owners that outlasts the session expiry interval', async () => {
      const properties = { sessionExpiryInterval: 5 }
      const client = acknowledging(a.dial('x', { properties }))
      await cluster.advance(20)
      subscribe(client, 't/#', 1)
      await cluster.advance(100)
      c.gate.hold('a')
      c.publish('t/1', 'late')
      const again = acknowledging(b.dial('x', { properties }))
      await cluster.advance(500)
      assert.equal(presentOf(again), true)
      cluster.setLink(a, b, false)
      c.gate.release('a')
      await cluster.advance(10_000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [[], false])
      cluster.setLink(a, b, true)
      await cluster.advance(5000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['late'], true])
    })

    it('receives no duplicate from the outbox that an earlier incarnation of its old owner kept for its new owner', async () => {
      const client = acknowledging(await subscriber(c, 2))
      const still = acknowledging(await subscriber(b, 2, 'still'))
      c.gate.hold('b')
      c.publish('t/1', 'once', 2)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 1000)
      assert.deepEqual([textsOf(client), textsOf(still)], [['once'], []])
      await cluster.kill(c)
      c = await cluster.boot('c', c.disk)
      c.gate.hold('b')
      await cluster.advance(200)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(1000)
      assert.equal(presentOf(again), true)
      c.gate.release('b')
      await cluster.advance(10_000)
      assert.deepEqual([textsOf(again), textsOf(still)], [[], ['once']])
    })

    it('receives no duplicate from the outbox that its old owner kept for its new owner through two crashes', async () => {
      const client = acknowledging(await subscriber(a, 2))
      const still = acknowledging(await subscriber(b, 2, 'still'))
      a.gate.hold('b')
      await publishedLate(a, 'once')
      assert.deepEqual([textsOf(client), textsOf(still)], [['once'], []])
      for (let crash = 0; crash < 2; crash++) {
        await cluster.kill(a)
        a = await cluster.boot('a', a.disk)
        a.gate.hold('b')
        await cluster.advance(200)
      }
      const again = acknowledging(b.dial('x'))
      await cluster.advance(1000)
      assert.deepEqual([presentOf(again), textsOf(still)], [true, []])
      a.gate.release('b')
      await cluster.advance(10_000)
      assert.deepEqual([textsOf(again), textsOf(still)], [[], ['once']])
    })

    for (const hasMigrated of [false, true])
      it(`receives no duplicate from its old owner’s outbox after two crashes, although another session arrived between them${hasMigrated ? ' and it had itself migrated there' : ''}`, async () => {
        let client = acknowledging(await subscriber(hasMigrated ? c : a, 2))
        const still = acknowledging(await subscriber(b, 2, 'still'))
        await subscriber(c, 2, 'other', 'elsewhere')
        if (hasMigrated) {
          await cluster.kill(a)
          a = await cluster.restart(a)
          client = acknowledging(a.dial('x'))
          await cluster.advance(120_000) // until it no longer remembers single ids
        }
        a.gate.hold('b')
        await publishedLate(a, 'once')
        assert.deepEqual([textsOf(client), textsOf(still)], [['once'], []])
        for (let crash = 0; crash < 2; crash++) {
          await cluster.kill(a)
          a = await cluster.boot('a', a.disk)
          a.gate.hold('b')
          await cluster.advance(200)
          const other = a.dial('other')
          await cluster.advance(1000)
          assert.equal(presentOf(other), true)
        }
        const again = acknowledging(b.dial('x'))
        await cluster.advance(1000)
        assert.deepEqual([presentOf(again), textsOf(still)], [true, []])
        a.gate.release('b')
        await cluster.advance(10_000)
        assert.deepEqual([textsOf(again), textsOf(still)], [[], ['once']])
      })

    it('carries no watermark for an incarnation of its old owner that had ended before the session arrived there', async () => {
      await subscriber(c, 2)
      const before = a.incarnation
      await cluster.kill(a)
      a = await cluster.restart(a)
      const during = a.incarnation
      a.dial('x')
      await cluster.advance(5000)
      await cluster.kill(a)
      a = await cluster.restart(a)
      b.dial('x')
      await cluster.advance(5000)
      const { watermarks } = b.broker.sessions.held.get('x')?.history.readWatermarks() ?? assert.fail()
      assert.deepEqual([watermarks?.upTo(before), watermarks?.upTo(during)], [0, FIRST_WILL_NUMBER - 1])
    })

    it('drops its first owner’s copy of a message that its second owner delivered, even after its third owner restarts', async () => {
      const client = await subscriber(a, 2)
      client.vanish()
      c.gate.hold('a')
      c.publish('t/1', 'late', 2)
      const there = acknowledging(b.dial('x'))
      await cluster.advance(AFTER_TAIL_WAIT_MS)
      c.publish('t/1', 'once', 2)
      await cluster.advance(2 * ACCEPT_TIMEOUT_MS)
      assert.deepEqual(textsOf(there), ['once'])
      acknowledging(c.dial('x'))
      await cluster.advance(1000)
      assert.equal(cluster.recordOf('x')?.node, 'c')
      await cluster.kill(c)
      c = await cluster.restart(c)
      const again = acknowledging(c.dial('x'))
      await cluster.advance(10_000)
      assert.deepEqual([presentOf(again), textsOf(again), isGoneFrom(a)], [true, ['late'], true])
    })

    it('drops its first owner’s copy of a message that its second owner queued, even after its third owner restarts', async () => {
      const client = await subscriber(a, 2)
      client.vanish()
      c.gate.hold('a')
      c.publish('t/1', 'late', 2)
      await moveOffline(b)
      await cluster.advance(AFTER_TAIL_WAIT_MS)
      c.publish('t/1', 'once', 2)
      await cluster.advance(2 * ACCEPT_TIMEOUT_MS)
      const there = acknowledging(c.dial('x'))
      await cluster.advance(3000)
      assert.deepEqual(textsOf(there), ['once'])
      await cluster.kill(c)
      c = await cluster.restart(c)
      const again = acknowledging(c.dial('x'))
      await cluster.advance(10_000)
      assert.deepEqual([presentOf(again), textsOf(again), isGoneFrom(a)], [true, ['late'], true])
    })

    it('receives no duplicate from an outbox after migrating back and forth', async () => {
      const client = acknowledging(await subscriber(b, 2))
      const still = acknowledging(await subscriber(a, 2, 'still'))
      c.gate.hold('a')
      c.publish('t/1', 'once', 2)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
      assert.deepEqual([textsOf(client), textsOf(still)], [['once'], []])
      let again = client
      for (const node of [a, b, a]) {
        again = acknowledging(node.dial('x'))
        await cluster.advance(1000)
        assert.equal(presentOf(again), true)
      }
      c.gate.release('a')
      await cluster.advance(5000)
      assert.deepEqual([textsOf(again), textsOf(still)], [[], ['once']])
    })

    it('receives no duplicate from an outbox after returning to its first owner, even if that node restarts meanwhile', async () => {
      acknowledging(await subscriber(b, 2)).vanish()
      c.gate.hold('b')
      c.publish('t/1', 'late', 2)
      await moveOffline(a)
      await cluster.advance(3000)
      c.publish('t/1', 'once', 2)
      await cluster.advance(2 * ACCEPT_TIMEOUT_MS)
      await moveOffline(b)
      await cluster.advance(3000)
      const there = acknowledging(b.dial('x'))
      await cluster.advance(1000)
      assert.deepEqual([presentOf(there), textsOf(there)], [true, ['once']])
      await cluster.kill(b)
      b = await cluster.restart(b)
      const again = acknowledging(b.dial('x'))
      c.gate.release('b')
      await cluster.advance(10_000)
      assert.deepEqual([presentOf(again), textsOf(again)], [true, ['late']])
    })

    for (const isRestarted of [false, true]) {
      it(`receives no duplicate when the direct copy arrives after the migration tail is complete${isRestarted ? ' and its new owner has restarted' : ''}`, async () => {
        const client = acknowledging(await subscriber(a, 2))
        let still = acknowledging(await subscriber(b, 2, 'still'))
        client.vanish()
        let again = acknowledging(b.dial('x'))
        c.gate.delay('b', 2000)
        await cluster.advance(10)
        c.publish('t/1', 'once', 2)
        await cluster.advance(500)
        assert.deepEqual([textsOf(again), textsOf(still), isGoneFrom(a)], [['once'], [], true])
        if (isRestarted) {
          await cluster.kill(b)
          b = await cluster.restart(b)
          again = acknowledging(b.dial('x'))
          still = acknowledging(b.dial('still'))
        }
        await cluster.advance(10_000)
        assert.deepEqual([textsOf(again), textsOf(still)], [isRestarted ? [] : ['once'], ['once']])
      })
    }

    it('receives messages that an offline node spooled for its old owner when that node returns', async () => {
      await subscriberAway()
      c.gate.hold('a')
      assert.equal((await publishedLate(c, 'late')).isAccepted, true)
      await cluster.kill(c)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(60_000)
      assert.deepEqual([presentOf(again), isGoneFrom(a), b.broker.stats.tailsLate], [true, false, 0])
      b.publish('t/1', 'now', 2)
      await cluster.advance(100)
      assert.deepEqual(textsOf(again), ['now'])
      c = await cluster.restart(c)
      await cluster.advance(2000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['now', 'late'], true])
    })

    it('keeps the order of messages that a node spooled for two old owners when that node returns', async () => {
      let [d] = (await cluster.start(['d'])) as [MigrationNode]
      await subscriberAway()
      d.gate.hold('a')
      await publishedLate(d, 'for the first owner')
      acknowledging(b.dial('x'))
      await cluster.advance(3000)
      d.gate.hold('b')
      await publishedLate(d, 'for both')
      await cluster.kill(d)
      await cluster.advance(10_000)
      const again = acknowledging(c.dial('x'))
      await cluster.advance(500)
      d = await cluster.boot('d', d.disk)
      d.gate.hold('a')
      await cluster.advance(600)
      d.gate.release('a')
      await cluster.advance(3000)
      assert.deepEqual(textsOf(again), ['for the first owner', 'for both'])
      assert.deepEqual([isGoneFrom(a), isGoneFrom(b), c.broker.stats.tailsLate], [true, true, 0])
    })

    it('counts those messages as late if that node returns before the second owner has caught up', async () => {
      let [d] = (await cluster.start(['d'])) as [MigrationNode]
      await subscriberAway()
      d.gate.hold('a')
      await publishedLate(d, 'for the first owner')
      acknowledging(b.dial('x'))
      await cluster.advance(3000)
      d.gate.hold('b')
      await publishedLate(d, 'for both')
      await cluster.kill(d)
      await cluster.advance(10_000)
      a.gate.hold('b')
      const again = acknowledging(c.dial('x'))
      await cluster.advance(3000)
      d = await cluster.restart(d)
      a.gate.release('b')
      await cluster.advance(3000)
      assert.deepEqual(textsOf(again).sort(), ['for both', 'for the first owner'])
      assert.equal(c.broker.stats.tailsLate, 1)
    })

    for (const atMs of [1, 2, 3, 4]) {
      it(`keeps the message order when it returns to an old owner whose migration tail timed out, and a message is published there ${atMs} ms after the CONNECT`, async () => {
        await subscriberAway()
        c.gate.hold('a') // keeps a's migration tail open
        const there = acknowledging(b.dial('x'))
        await cluster.advance(AFTER_TAIL_WAIT_MS)
        a.publish('t/1', '0', 2)
        await cluster.advance(100)
        assert.deepEqual(textsOf(there), ['0'])
        there.vanish()
        a.publish('t/1', '1', 2)
        await cluster.advance(100)
        const back = acknowledging(a.dial('x'))
        await cluster.advance(atMs)
        a.publish('t/1', '2', 2)
        await cluster.advance(5000)
        assert.deepEqual(textsOf(back), ['1', '2'])
      })
    }

    it('receives no migration tail messages for a filter that its client has unsubscribed from', async () => {
      await subscriberAway()
      c.gate.hold('a')
      const again = acknowledging(b.dial('x'))
      await cluster.advance(3000)
      again.send({ cmd: 'unsubscribe', messageId: 3, unsubscriptions: ['t/#'] })
      await cluster.advance(1000)
      assert.equal(again.of('unsuback').length, 1)
      c.publish('t/1', 'unwanted', 2)
      await cluster.advance(1000)
      c.gate.release('a')
      await cluster.advance(3000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [[], true])
    })

    for (const isFurther of [false, true]) {
      it(`receives no migration tail message published between its client’s unsubscribing and resubscribing${isFurther ? ', even after migrating again' : ''}`, async () => {
        await subscriberAway()
        c.gate.hold('a')
        let again = acknowledging(b.dial('x'))
        await cluster.advance(AFTER_TAIL_WAIT_MS)
        again.send({ cmd: 'unsubscribe', messageId: 3, unsubscriptions: ['t/#'] })
        await cluster.advance(1000)
        c.publish('t/1', 'unwanted', 2)
        await cluster.advance(1000)
        subscribe(again, 't/#', 2)
        await cluster.advance(100)
        c.publish('t/1', 'wanted', 2)
        await cluster.advance(100)
        const before = textsOf(again)
        if (isFurther) again = acknowledging(c.dial('x'))
        await cluster.advance(1000)
        c.gate.release('a')
        await cluster.advance(3000)
        assert.deepEqual([before, textsOf(again)], [['wanted'], isFurther ? [] : ['wanted']])
        assert.ok(isGoneFrom(a))
      })
    }

    it('receives a message through its restarted second owner, for a subscription made while its first tail was open', async () => {
      acknowledging(await subscriber(a, 2)).vanish()
      c.gate.hold('a')
      const there = acknowledging(b.dial('x'))
      await cluster.advance(3000)
      subscribe(there, 'u/#', 2)
      await cluster.advance(100)
      c.gate.release('a')
      await cluster.advance(3000)
      there.vanish()
      await cluster.kill(b)
      b = await cluster.restart(b)
      const again = acknowledging(c.dial('x'))
      while (presentOf(again) === undefined) await cluster.advance(1)
      a.publish('u/1', 'by the old route', 2)
      await cluster.advance(2000)
      assert.deepEqual([textsOf(again), isGoneFrom(b)], [['by the old route'], true])
    })

    it('receives, as the only group member, a shared-subscription message that was in flight to its old owner', async () => {
      const client = acknowledging(await subscriber(a, 2, 'x', '$share/g/t/#'))
      client.vanish()
      c.gate.hold('a')
      c.groups.set('g t/#', new Map([['a', 1]]))
      c.publish('t/1', 'shared', 2)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(1500)
      c.groups.set('g t/#', new Map([['b', 1]]))
      c.gate.release('a')
      await cluster.advance(3000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['shared'], true])
    })

    for (const isRestarted of [false, true])
      it(`receives, as the last group member on its old owner, shared-subscription messages spooled by a node that did not know the group${isRestarted ? ', even after that owner restarts' : ''}`, async () => {
        acknowledging(await subscriber(a, 2, 'x', '$share/g/t/#')).vanish()
        c.gate.hold('a')
        c.unknownNodes.push('a')
        c.publish('t/1', 'shared', 2)
        await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
        await cluster.kill(c)
        const there = acknowledging(b.dial('x'))
        await cluster.advance(1000)
        if (isRestarted) {
          await cluster.kill(a)
          a = await cluster.restart(a)
        }
        c = await cluster.restart(c)
        await cluster.advance(10_000)
        assert.deepEqual([textsOf(there), isGoneFrom(a)], [['shared'], true])
      })

    it('still receives a shared-subscription message sent to an old owner that restarted before learning that the tail is complete', async () => {
      acknowledging(await subscriber(a, 2, 'x', '$share/g/t/#')).vanish()
      const there = acknowledging(b.dial('x'))
      const awaitsTail = (): boolean => b.broker.sessions.held.get('x')?.tails.length !== 0
      while (awaitsTail()) await cluster.advance(1)
      assert.ok(!isGoneFrom(a))
      await cluster.kill(a)
      a = await cluster.restart(a)
      assert.ok(!isGoneFrom(a))
      c.groups.set('g t/#', new Map([['a', 1]]))
      c.publish('t/1', 'shared', 2)
      c.groups.set('g t/#', new Map([['b', 1]]))
      await cluster.advance(10_000)
      assert.deepEqual([textsOf(there), isGoneFrom(a)], [['shared'], true])
    })

    for (const way of ['on its new owner', 'after migrating to a third node']) {
      it(`receives a shared QoS 2 message ${way}, although another session received it before the new owner restarted`, async () => {
        acknowledging(await subscriber(a, 2, 'x', '$share/g/t/#')).vanish()
        acknowledging(await subscriber(b, 2, 'still'))
        acknowledging(b.dial('x'))
        await cluster.advance(20)
        assert.equal(cluster.recordOf('x')?.node, 'b')
        cluster.setLink(a, b, false)
        c.groups.set('g t/#', new Map([['a', 1]]))
        c.publish('t/1', 'shared', 2)
        await cluster.advance(100)
        c.groups.clear()
        await cluster.kill(b)
        b = await cluster.restart(b)
        const again = acknowledging((way === 'on its new owner' ? b : c).dial('x'))
        await cluster.advance(1000)
        assert.deepEqual([presentOf(again), textsOf(again)], [true, []])
        cluster.setLink(a, b, true)
        await cluster.advance(10_000)
        assert.deepEqual([textsOf(again), isGoneFrom(a)], [['shared'], true])
      })
    }

    it('is deleted from its old owner once the offline node that kept the tail open is forgotten', async () => {
      await subscriberAway()
      await cluster.kill(c)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(60_000)
      assert.deepEqual([presentOf(again), isGoneFrom(a)], [true, false])
      a.forwarder.peers.forget('c')
      await cluster.advance(2000)
      assert.ok(isGoneFrom(a))
    })

    it('receives a message delayed on the way to its old owner even if that owner restarts while waiting for it', async () => {
      await subscriberAway()
      c.gate.hold('a')
      await publishedLate(c, 'late')
      const again = acknowledging(b.dial('x'))
      await cluster.advance(10_000)
      await cluster.kill(a)
      a = await cluster.restart(a)
      await cluster.advance(10_000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [[], false])
      c.gate.release('a')
      a.transport.disconnect('c') // drops the frames just released, so c must resend them
      await cluster.advance(10_000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['late'], true])
    })

    it('receives a message once if it arrived directly and was also resent to the restarted old owner', async () => {
      await subscriberAway(1)
      a.gate.hold('c') // c receives neither a's flush request nor a's acceptance of its messages
      await moveOffline(b)
      await cluster.advance(500)
      cluster.setLink(a, b, false)
      c.publish('t/1', '0')
      c.publish('t/1', '1')
      await cluster.advance(100)
      await cluster.kill(a)
      a = await cluster.restart(a)
      cluster.setLink(a, b, true)
      await cluster.advance(5000)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(100)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['0', '1'], true])
    })

    it('receives a message once although copies arrive through the tail, directly, and again after its new owner restarts', async () => {
      acknowledging(await subscriber(a, 2))
      const there = b.dial('x')
      while (there.of('connack').length === 0) await cluster.advance(1)
      there.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic: 'more', qos: 2, nl: false, rap: false, rh: 0 }],
      })
      await cluster.advance(30) // until c routes to both a and b
      b.gate.hold('c') // c does not learn that b has accepted the message
      c.gate.hold('b')
      c.publish('t/1', 'once', 2)
      await cluster.advance(50)
      assert.deepEqual(textsOf(there), ['once'])
      c.gate.release('b')
      await cluster.advance(10_000)
      const messageId = there.of('publish')[0]?.messageId ?? 0
      there.send({ cmd: 'pubrec', messageId })
      await cluster.advance(100)
      there.send({ cmd: 'pubcomp', messageId })
      await cluster.advance(100)
      await cluster.kill(b)
      b = await cluster.restart(b)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(10_000)
      assert.deepEqual([presentOf(again), textsOf(again)], [true, []])
    })

    it('receives messages in order even if its new owner restarts while waiting for the tail', async () => {
      await subscriberAway()
      c.gate.hold('a')
      await publishedLate(c, '0')
      await moveOffline(b)
      await cluster.advance(500)
      c.publish('t/1', '1', 2)
      await cluster.advance(100)
      await cluster.kill(b)
      b = await cluster.restart(b)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(500)
      assert.deepEqual([presentOf(again), textsOf(again)], [true, []])
      c.gate.release('a')
      await cluster.advance(1000)
      assert.deepEqual([textsOf(again), b.broker.stats.tailsLate], [['0', '1'], 0])
    })

    it('resends a message under the same packet identifier if its new owner held it for the tail, then sent it and crashed', async () => {
      await subscriberAway()
      c.gate.hold('a')
      const client = b.dial('x')
      await cluster.advance(500)
      c.publish('t/1', 'once', 2)
      let killed: Promise<void> | undefined
      client.onReceived = ({ cmd }) => {
        if (cmd === 'publish') killed = cluster.kill(b)
      }
      while (killed === undefined) await cluster.advance(1)
      await killed
      b = await cluster.restart(b)
      c.gate.release('a')
      await cluster.advance(2000)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(1000)
      const [first, second] = [client, again].map(on => on.of('publish').map(({ messageId }) => messageId))
      assert.deepEqual([textsOf(again), second], [['once'], first])
    })

    it('[MQTT-3.3.1-1] resends a message with DUP if the new owner held it until the old owner finished forwarding, then sent it and crashed', async () => {
      await subscriberAway()
      const { tails } = b.broker.sessions
      const take = tails.take.bind(tails)
      tails.take = (clientId, from, frame) =>
        frame.end === 'complete' ? 'later' : take(clientId, from, frame)
      const client = b.dial('x')
      await cluster.advance(300)
      c.publish('t/1', 'once', 2)
      await cluster.advance(20)
      assert.deepEqual(textsOf(client), [])
      let killed: Promise<void> | undefined
      client.onReceived = ({ cmd }) => {
        if (cmd === 'publish') killed = cluster.kill(b)
      }
      tails.take = take
      while (killed === undefined) await cluster.advance(1)
      await killed
      assert.equal(b.broker.stats.tailsLate, 0)
      b = await cluster.restart(b)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(3000)
      assert.deepEqual(
        again.of('publish').map(({ messageId, dup }) => [messageId, dup]),
        [[client.of('publish')[0]?.messageId, true]],
      )
    })

    it('receives a delayed message before a newer one even if its third owner restarts 1 to 12 ms into the second migration', async () => {
      for (let afterMs = 1; afterMs <= 12; afterMs++) {
        cluster = new MigrationCluster()
        ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
        const d = await cluster.boot('d', new Map())
        await subscriberAway()
        d.gate.hold('a')
        await publishedLate(d, '0')
        await moveOffline(b)
        await cluster.advance(500)
        d.publish('t/1', '1', 2)
        await cluster.advance(100)
        await moveOffline(c)
        await cluster.advance(afterMs)
        await cluster.kill(c)
        c = await cluster.restart(c)
        const again = acknowledging(c.dial('x'))
        await cluster.advance(500)
        d.gate.release('a')
        await cluster.advance(5000)
        assert.deepEqual([afterMs, presentOf(again), textsOf(again)], [afterMs, true, ['0', '1']])
      }
    })

    it('receives each message exactly once if the session returns to its old owner before the delayed messages arrive there', async () => {
      await subscriberAway()
      c.gate.hold('a')
      await publishedLate(c, 'late')
      const there = acknowledging(b.dial('x'))
      await cluster.advance(AFTER_TAIL_WAIT_MS)
      c.publish('t/1', 'both', 2) // also routed to a, whose migration tail is still open
      await cluster.advance(5000)
      const back = acknowledging(a.dial('x'))
      await cluster.advance(5000)
      assert.deepEqual([textsOf(there), textsOf(back)], [['both'], []])
      c.gate.release('a')
      await cluster.advance(5000)
      assert.deepEqual(textsOf(back), ['late'])
      assert.ok(isGoneFrom(b))
    })

    it('returns to its first owner and, while the second tail is open, receives one copy of a message published there', async () => {
      await subscriberAway()
      await subscriber(c, 1, 'still')
      c.gate.hold('a') // keeps a's migration tail open
      acknowledging(b.dial('x'))
      await cluster.advance(1000)
      b.gate.hold('c')
      b.publish('t/1', 'late to c', 2)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
      const back = acknowledging(a.dial('x'))
      await cluster.advance(500)
      a.publish('t/1', 'meanwhile', 2)
      await cluster.advance(5000)
      assert.deepEqual([presentOf(back), textsOf(back)], [true, ['meanwhile']])
    })

    for (const from of ['its own node', 'a third node']) {
      it(`does not receive again, through the tail, a message that came directly from ${from} before its new owner restarted`, async () => {
        await subscriberAway()
        c.gate.hold('a') // keeps a's migration tail open
        await publishedLate(c, 'late')
        const there = acknowledging(b.dial('x'))
        await cluster.advance(AFTER_TAIL_WAIT_MS)
        b.gate.hold('a')
        await publishedLate(from === 'its own node' ? b : c, 'once')
        assert.deepEqual(textsOf(there), ['once'])
        await cluster.kill(b)
        b = await cluster.restart(b)
        const again = acknowledging(b.dial('x'))
        await cluster.advance(1000)
        c.gate.release('a')
        await cluster.advance(10_000)
        assert.deepEqual([textsOf(again), isGoneFrom(a)], [['late'], true])
      })
    }

    for (const way of [
      'to the node that received it',
      'through the node that received it',
      'to the node that crashed',
    ]) {
      it(`receives a message once if the publisher’s node crashes, the session migrates ${way}, and the publisher retransmits it`, async () => {
        acknowledging(await subscriber(b, 2, 'still'))
        const client = acknowledging(await subscriber(c, 2))
        client.vanish()
        a.gate.hold('c')
        const publisher = a.dial('p')
        await cluster.advance(20)
        publisher.send(publishOf('once', false))
        await cluster.advance(100)
        await cluster.kill(a)
        a = await cluster.restart(a)
        const isAtDead = way === 'to the node that crashed'
        let again = acknowledging((isAtDead ? a : b).dial('x'))
        await cluster.advance(5000)
        assert.deepEqual([presentOf(again), isGoneFrom(c)], [true, true])
        if (way === 'through the node that received it') {
          again = acknowledging(c.dial('x'))
          await cluster.advance(5000)
        }
        const repeating = (isAtDead ? a : b).dial('p')
        await cluster.advance(100)
        for (let attempt = 0; attempt < 2; attempt++) {
          repeating.send(publishOf('once', true))
          await cluster.advance(1000)
        }
        assert.equal(repeating.of('pubrec').length, 2)
        assert.deepEqual(textsOf(again), ['once'])
      })
    }

    for (const [when, isRestarted] of [
      ['before', false],
      ['after', false],
      ['before', true],
      ['after', true],
    ] as const) {
      it(`receives a retransmission that was lost on its old route, if it migrates again ${when} the tail has ended${isRestarted ? ', from a restarted owner' : ''}`, async () => {
        const d = await cluster.boot('d', new Map())
        acknowledging(await subscriber(c, 2))
        const [publisher, other] = [a.dial('p'), a.dial('q')]
        await cluster.advance(20)
        a.gate.hold('c')
        b.routeDelayMs = 500
        const there = acknowledging(b.dial('x'))
        await cluster.advance(100)
        publisher.send(publishOf('lost', false))
        await cluster.advance(500)
        other.send(publishOf('direct', false))
        await cluster.advance(100)
        await cluster.kill(a)
        if (isRestarted) {
          await cluster.kill(b)
          b = await cluster.restart(b)
        }
        if (when === 'after') a = await cluster.restart(a)
        await cluster.advance(5000)
        assert.equal(isGoneFrom(c), when === 'after')
        const again = acknowledging(d.dial('x'))
        await cluster.advance(5000)
        if (when === 'before') a = await cluster.restart(a)
        await cluster.advance(90_000)
        for (const [clientId, text] of [
          ['p', 'lost'],
          ['q', 'direct'],
        ] as const) {
          const repeating = a.dial(clientId)
          await cluster.advance(100)
          repeating.send(publishOf(text, true))
          await cluster.advance(1000)
        }
        assert.deepEqual([...textsOf(there), ...textsOf(again)], ['direct', 'lost'])
      })
    }

    for (const second of ['completes', 'is aborted']) {
      it(`receives a retransmission that was lost on its first route after a second migration that ${second}`, async () => {
        const d = await cluster.boot('d', new Map())
        acknowledging(await subscriber(c, 2))
        const [publisher, other] = [a.dial('p'), a.dial('q')]
        await cluster.advance(20)
        a.gate.hold('c')
        b.routeDelayMs = d.routeDelayMs = 4000
        b.dial('x')
        await cluster.advance(100)
        const { departures, held: sessions } = b.broker.sessions
        if (second === 'completes') d.dial('x')
        else departures.freeze('x', sessions.get('x')!.token, 'd', () => departures.thaw('x'))
        await cluster.advance(2500)
        publisher.send(publishOf('lost', false))
        await cluster.advance(2000)
        other.send(publishOf('direct', false))
        await cluster.advance(100)
        await cluster.kill(a)
        a = await cluster.restart(a)
        const last = acknowledging(d.dial('x'))
        await cluster.advance(90_000)
        for (const [clientId, text] of Object.entries({ p: 'lost', q: 'direct' })) {
          const repeating = a.dial(clientId)
          await cluster.advance(100)
          repeating.send(publishOf(text, true))
          await cluster.advance(1000)
        }
        assert.deepEqual(textsOf(last), ['direct', 'lost'])
      })
    }

    it('receives one copy of a retransmitted message after returning to an old owner that had withdrawn the session’s routes', async () => {
      acknowledging(await subscriber(b, 2, 'still'))
      acknowledging(await subscriber(b, 2)).vanish()
      c.broker.sessions.tails.take = () => 'later' // keeps the migration tail open
      acknowledging(c.dial('x'))
      await cluster.advance(1500)
      assert.equal(b.broker.sessions.held.get('x')?.departure?.isWithdrawn, true)
      a.gate.hold('c')
      const publisher = a.dial('p')
      await cluster.advance(20)
      publisher.send(publishOf('once', false))
      await cluster.advance(100)
      await cluster.kill(a)
      a = await cluster.restart(a)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(5000)
      const repeating = a.dial('p')
      await cluster.advance(100)
      for (let attempt = 0; attempt < 2; attempt++) {
        repeating.send(publishOf('once', true))
        await cluster.advance(1000)
      }
      assert.deepEqual([repeating.of('pubrec').length, textsOf(again)], [2, ['once']])
    })

    for (const isBackFirst of [false, true]) {
      it(`receives a retransmission once despite an earlier outbox replay${isBackFirst ? ', even after migrating back' : ''}`, async () => {
        acknowledging(await subscriber(b, 2, 'still'))
        const client = acknowledging(await subscriber(c, 2))
        client.vanish()
        a.gate.hold('b')
        const publisher = a.dial('p')
        a.publish('t/1', 'first', 2)
        await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
        a.gate.hold('c')
        publisher.send(publishOf('once', false)) // a spools the copy for b, and has the one for c only in memory
        await cluster.advance(100)
        await cluster.kill(a)
        a = await cluster.restart(a)
        let again = acknowledging(b.dial('x'))
        await cluster.advance(5000)
        assert.deepEqual([presentOf(again), textsOf(again)], [true, ['first']])
        const repeating = b.dial('p')
        await cluster.advance(100)
        repeating.send(publishOf('once', true))
        await cluster.advance(1000)
        assert.deepEqual(textsOf(again), ['first', 'once'])
        if (!isBackFirst) return
        again = acknowledging(c.dial('x'))
        await cluster.advance(1000)
        repeating.send(publishOf('once', true))
        await cluster.advance(1000)
        assert.deepEqual([presentOf(again), textsOf(again)], [true, []])
      })
    }

    it('receives a message for a new subscription even if its old owner has already received later ones', async () => {
      const client = acknowledging(await subscriber(a, 2))
      client.vanish()
      c.gate.delay('a', 500) // delays c's response to a's flush, which keeps the migration tail open
      const again = acknowledging(b.dial('x'))
      await cluster.advance(50)
      subscribe(again, 'u/#', 2)
      await cluster.advance(100)
      c.gate.delay('a', 0)
      c.gate.delay('b', 3000)
      c.publish('u/1', 'new', 2)
      c.publish('t/1', 'later', 2)
      await cluster.advance(2000)
      assert.deepEqual([textsOf(again), isGoneFrom(a)], [['later'], true])
      await cluster.advance(5000)
      assert.deepEqual(textsOf(again), ['later', 'new'])
    })

    const publishOf = (payload: string, dup: boolean, messageId = 9): Packet => {
      return { cmd: 'publish', topic: 't/1', payload, qos: 2, messageId, dup, retain: false }
    }

    async function subscriberAway(qos: QoS = 2): Promise<void> {
      const client = acknowledging(await subscriber(a, qos))
      client.vanish()
    }

    async function publishedLate(node: MigrationNode, text: string): Promise<{ isAccepted: boolean }> {
      const outcome = node.publish('t/1', text, 2)
      await cluster.advance(ACCEPT_TIMEOUT_MS + 100)
      return outcome
    }
  })

  it('receives tail messages only after its old owner has committed them, because a crash could reassign their positions', async () => {
    const client = acknowledging(await subscriber(a, 2))
    client.vanish()
    b.routeDelayMs = 60_000 // messages published on the old owner go through the tail
    b.dial('x')
    await cluster.advance(100)
    const follows = (): readonly string[] =>
      a.broker.sessions.departures
        .tail('x', 0, 10)
        .messages.map(({ publication }) => Buffer.from(publication.payload).toString())
    a.publish('t/1', 'at least once', 1)
    a.publish('t/1', 'exactly once', 2)
    assert.deepEqual(follows(), [])
    assert.equal(a.broker.sessions.departures.tail('x', 0, 10).hasMore, true)
    const there = acknowledging(b.dial('x'))
    await cluster.advance(5000)
    assert.deepEqual(textsOf(there), ['at least once', 'exactly once'])
  })

  it('is discarded if the client requests a clean start on another node', async () => {
    const client = await subscriber(a)
    client.vanish()
    b.publish('t/1', 'lost')
    await cluster.advance(50)
    const again = acknowledging(b.dial('x', { clean: true }))
    await cluster.advance(3000)
    assert.equal(presentOf(again), false)
    b.publish('t/1', 'not subscribed')
    await cluster.advance(100)
    assert.deepEqual(textsOf(again), [])
    assert.deepEqual(await rowsOf(a), [])
  })

  it('starts empty on the new owner if it was non-persistent', async () => {
    const client = a.dial('x', { properties: { sessionExpiryInterval: 0 } })
    await cluster.advance(50)
    const again = b.dial('x')
    await cluster.advance(100)
    assert.ok(client.isClosed)
    assert.equal(presentOf(again), false)
  })

  for (const cleanStart of [false, true]) {
    it(`is not released to a${cleanStart ? ' clean-start' : ''} claim sent to its old owner while the tail is open`, async () => {
      await subscriber(a)
      const token = cluster.tokenOf('x')
      const again = acknowledging(b.dial('x'))
      await cluster.advance(20)
      assert.equal(presentOf(again), true)
      c.publish('t/1', 'tail') // c still routes to the old owner
      const late = c.transfer.ask(a, { clientId: 'x', cleanStart }, token, 1000)
      assert.equal(await cluster.settled(late), 'retry')
      await cluster.advance(3000)
      assert.deepEqual(textsOf(again), ['tail'])
    })

    it(`is not released to a${cleanStart ? ' clean-start' : ''} claim with the fencing token of an earlier ownership by the same node`, async () => {
      await subscriber(a)
      const token = cluster.tokenOf('x')
      b.dial('x')
      await cluster.advance(3000)
      await moveOffline(a)
      await cluster.advance(3000)
      a.publish('t/1', 'kept')
      const again = acknowledging(b.dial('x'))
      await cluster.advance(4) // the session is just starting to migrate
      const late = c.transfer.ask(a, { clientId: 'x', cleanStart }, token, 1000)
      assert.equal(await cluster.settled(late), 'retry')
      await cluster.advance(3000)
      assert.equal(presentOf(again), true)
      assert.deepEqual(textsOf(again), ['kept'])
    })
  }

  it('ends up with one owner and all its messages when three nodes race for it', async () => {
    const client = await subscriber(a)
    client.vanish()
    for (const text of range(50)) b.publish('t/1', text)
    await cluster.advance(50)
    const clients = [b.dial('x'), c.dial('x'), a.dial('x')].map(one => acknowledging(one))
    await cluster.advance(10_000)
    const open = clients.filter(({ isClosed }) => !isClosed)
    assert.equal(open.length, 1)
    assert.equal(presentOf(open[0] as MemoryClient), true)
    const texts = new Set(clients.flatMap(textsOf))
    assert.equal(texts.size, 50)
    const holders = [a, b, c].filter(node => !isGoneFrom(node))
    assert.deepEqual(
      holders.map(({ nodeId }) => nodeId),
      [cluster.recordOf('x')?.node],
    )
  })

  /** Reconnects to the node that `choose` returns until the client is accepted. */
  async function persist(choose: () => MigrationNode): Promise<MemoryClient> {
    for (let attempt = 0; attempt < 20; attempt++) {
      const client = acknowledging(choose().dial('x'))
      await cluster.advance(5000)
      if (!client.isClosed && presentOf(client) !== undefined) return client
    }
    return assert.fail('never let in')
  }

  /** Migrates from a to b under load, runs `disturb` `atMs` after CONNECT, and then reconnects to `then()`. */
  async function disturbed(
    atMs: number,
    disturb: () => Promise<void>,
    then: () => MigrationNode,
  ): Promise<{ texts: string[]; sent: number; accepted: number; last: MemoryClient }> {
    const first = acknowledging(await subscriber(a, 2))
    await cluster.advance(10)
    first.vanish()
    const outcomes: { isAccepted: boolean }[] = []
    const send = (): void => void outcomes.push(c.publish('t/1', `${outcomes.length}`, 2))
    for (let count = 0; count < 20; count++) send()
    const flow = cluster.clock.repeat(4, send)
    await cluster.advance(40)
    const second = acknowledging(b.dial('x'))
    await cluster.advance(atMs)
    await disturb()
    await cluster.advance(400)
    flow.cancel()
    await cluster.advance(3000)
    second.vanish()
    const last = await persist(then)
    await cluster.advance(5000)
    const texts = [first, second, last].flatMap(textsOf)
    const accepted = outcomes.filter(({ isAccepted }) => isAccepted).length
    return { texts, sent: outcomes.length, accepted, last }
  }

  const MOMENTS = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 14, 16, 20, 30, 40, 60, 90, 120, 500, 1200, 1300]

  for (const who of ['claimant', 'owner', 'both'] as const) {
    for (const then of ['claimant', 'owner', 'third'] as const) {
      it(`loses no message if nodes are killed and restarted mid-migration (killed: ${who}; client reconnects to: ${then})`, async () => {
        for (const atMs of MOMENTS) {
          cluster = new MigrationCluster()
          ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
          const outcome = await disturbed(
            atMs,
            async () => {
              if (who !== 'claimant') await cluster.kill(a)
              if (who !== 'owner') await cluster.kill(b)
              await cluster.advance(50)
              if (who !== 'claimant') a = await cluster.restart(a)
              if (who !== 'owner') b = await cluster.restart(b)
            },
            () => ({ claimant: b, owner: a, third: c })[then],
          )
          const { texts, sent, accepted, last } = outcome
          assert.equal(accepted, sent, `at ${atMs} ms: not all accepted`)
          const missing = range(sent).filter(text => !texts.includes(text))
          assert.deepEqual(missing, [], `at ${atMs} ms`)
          assert.equal(presentOf(last), true, `at ${atMs} ms`)
          const holders = [a, b, c].filter(node => !isGoneFrom(node)).map(({ nodeId }) => nodeId)
          assert.deepEqual(holders, [cluster.recordOf('x')?.node], `at ${atMs} ms`)
        }
      })
    }
  }

  async function queuedOffline(count: number): Promise<void> {
    const client = await subscriber(a)
    client.vanish()
    for (const text of range(count)) b.publish('t/1', text)
    await cluster.advance(50)
  }

  it('migrates from a restarted node that has restored it from disk', async () => {
    await queuedOffline(30)
    await cluster.kill(a)
    a = await cluster.restart(a)
    const again = acknowledging(b.dial('x'))
    await cluster.advance(3000)
    assert.equal(presentOf(again), true)
    assert.deepEqual(textsOf(again), range(30))
    assert.ok(isGoneFrom(a))
  })

  it('stays with its old owner if the claimant dies before its compare-and-swap, and can migrate again', async () => {
    await queuedOffline(30)
    const expected = range(30)
    for (let atMs = 1; atMs < 20 && cluster.recordOf('x')?.node === 'a'; atMs++) {
      b.dial('x')
      await cluster.advance(atMs)
      await cluster.kill(b)
      b = await cluster.restart(b)
      b.publish('t/1', `at ${atMs}`)
      expected.push(`at ${atMs}`)
      await cluster.advance(10)
    }
    assert.ok(expected.length > 33) // the claimant was killed before the swap several times
    const again = acknowledging(c.dial('x'))
    await cluster.advance(10_000)
    assert.equal(presentOf(again), true)
    assert.deepEqual(textsOf(again), expected)
    assert.deepEqual(await rowsOf(b), [])
  })

  it('keeps one owner and all its messages when its client returns to the old owner during the migration', async () => {
    for (let afterMs = 0; afterMs < 30; afterMs++) {
      cluster = new MigrationCluster()
      ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
      await queuedOffline(20)
      const there = acknowledging(b.dial('x'))
      await cluster.advance(afterMs)
      const back = acknowledging(a.dial('x'))
      await cluster.advance(2)
      c.publish('t/1', '20')
      await cluster.advance(8000)
      const open = [there, back].filter(({ isClosed }) => !isClosed)
      assert.equal(open.length, 1, `after ${afterMs} ms`)
      assert.equal(presentOf(open[0] as MemoryClient), true, `after ${afterMs} ms`)
      const texts = new Set([there, back].flatMap(textsOf))
      assert.equal(texts.size, 21, `after ${afterMs} ms`)
      const holders = [a, b].filter(node => !isGoneFrom(node)).map(({ nodeId }) => nodeId)
      assert.deepEqual(holders, [cluster.recordOf('x')?.node], `after ${afterMs} ms`)
      const openNode = open[0] === there ? 'b' : 'a'
      assert.equal(cluster.recordOf('x')?.node, openNode, `after ${afterMs} ms`)
    }
  })

  it('keeps all its messages even if the response to the claimant’s compare-and-swap is lost', async () => {
    let lostAnswers = 0
    for (let atMs = 1; atMs < 12; atMs++) {
      cluster = new MigrationCluster()
      ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
      await queuedOffline(20)
      const there = b.dial('x')
      await cluster.advance(atMs)
      b.store.setContact('deaf') // writes succeed, but the responses are lost
      c.publish('t/1', '20')
      await cluster.advance(20_000)
      if (there.of('connack')[0]?.reasonCode === 0x88 && cluster.recordOf('x')?.node === 'b') lostAnswers++
      b.store.setContact('open')
      await cluster.advance(10_000)
      const again = acknowledging(c.dial('x'))
      await cluster.advance(3000)
      assert.equal(presentOf(again), true, `at ${atMs} ms`)
      const texts = new Set([...textsOf(there), ...textsOf(again)])
      assert.deepEqual([...texts], range(21), `at ${atMs} ms`)
      assert.ok(isGoneFrom(a) && isGoneFrom(b), `at ${atMs} ms`)
    }
    assert.ok(lostAnswers > 0)
  })

  it('[MQTT-3.2.2-3] is resumed by its owner after being frozen under the token of a claim whose response was lost', async () => {
    await queuedOffline(20)
    a = await cluster.restart(a)
    const stored = cluster.tokenOf('x')
    a.store.setContact('mute') // the claim is applied, but its response is lost
    const refused = a.dial('x')
    await cluster.advance(20_000)
    assert(cluster.tokenOf('x').revision > stored.revision)
    assert.equal(refused.of('connack')[0]?.reasonCode, 0x88)
    a.store.setContact('open')

    const elsewhere = b.dial('x')
    while (!a.broker.sessions.departures.isLeaving('x', cluster.tokenOf('x'))) await cluster.advance(0.1)
    b.store.setContact('cut')
    elsewhere.vanish()
    const back = acknowledging(a.dial('x'))
    await cluster.advance(3000)
    assert.equal(presentOf(back), true)
    assert.deepEqual(textsOf(back), range(20))
  })

  it('keeps all its messages if the claimant loses its lease during the compare-and-swap', async () => {
    let refused = 0
    for (let atMs = 1; atMs < 12; atMs++) {
      cluster = new MigrationCluster()
      ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
      await queuedOffline(20)
      const there = b.dial('x')
      await cluster.advance(atMs)
      // The claimant's swap is written, but every response from now on arrives under a different lease.
      const renewing = cluster.clock.repeat(1, () => b.presence.generation++)
      await cluster.advance(10_000)
      renewing.cancel()
      if (there.of('connack')[0]?.reasonCode === 0x88) refused++
      const again = acknowledging(c.dial('x'))
      await cluster.advance(5000)
      assert.equal(presentOf(again), true, `at ${atMs} ms`)
      const texts = new Set([...textsOf(there), ...textsOf(again)])
      assert.deepEqual([...texts], range(20), `at ${atMs} ms`)
    }
    assert.ok(refused > 0)
  })

  it('answers busy to a request with a newer fencing token while frozen for a migration, and accepts it once thawed', async () => {
    a.dial('x')
    await cluster.advance(50)
    const { departures, held: sessions } = a.broker.sessions
    const token = sessions.get('x')?.token ?? { epoch: 0, revision: 0 }
    const freeze = (under: typeof token): string => departures.freeze('x', under, 'b', () => undefined)
    assert.equal(freeze(token), 'frozen')
    const claimedAgain = { ...token, revision: token.revision + 1 }
    assert.equal(freeze(claimedAgain), 'busy')
    departures.thaw('x')
    assert.equal(freeze(claimedAgain), 'frozen')
  })

  describe('when its client awaits CONNACK on a node that is presumed dead', () => {
    const will = { topic: 'will/x', payload: Buffer.from('gone'), qos: 1 as const, retain: false }
    const answerOf = (client: MemoryClient): unknown => client.of('connack')[0]?.reasonCode

    beforeEach(() => subscriber(a))

    async function assertRefusedOnce(client: MemoryClient): Promise<void> {
      await cluster.advance(5000)
      assert.equal(answerOf(client), 0x88)
      const again = a.dial('x', { will })
      await cluster.advance(5000)
      assert.deepEqual([answerOf(again), presentOf(again)], [0, true])
    }

    it('refuses the client with 0x88 if the will has already been published, and accepts a retry', async () => {
      const { held } = a.broker.sessions
      const client = a.dial('x', { will })
      while (held.get('x')?.will === undefined) await cluster.advance(0.25)
      held.willTaken('x', true)
      await assertRefusedOnce(client)
    })

    it('refuses the client with 0x88 if the will was recorded under a lost lease, and accepts a retry', async () => {
      a.store.answerDelayMs = 500
      const client = a.dial('x', { will })
      await cluster.advance(100)
      a.presence.generation++
      await assertRefusedOnce(client)
    })
  })

  describe('after receiving a will message', () => {
    const id = { incarnation: 3, number: FIRST_WILL_NUMBER + 1 }
    /** Publishes the will on `node`, always under the same message id. */
    const fire = (node: MigrationNode): void => void node.publish('t/will', 'gone', 2, { id })

    it('receives a will that reaches the old owner between the freeze and the snapshot', async () => {
      const client = await subscriber(a, 2)
      await subscriber(c, 2, 'other', 'other')
      c.gate.hold('a')
      // The snapshot waits until this message is accepted.
      client.send({
        cmd: 'publish',
        topic: 'other',
        payload: 'x',
        qos: 2,
        messageId: 1,
        dup: false,
        retain: false,
      })
      await cluster.advance(20)
      const there = acknowledging(b.dial('x'))
      await cluster.advance(100)
      assert.notEqual(a.broker.sessions.held.get('x')?.departure, undefined)
      fire(a)
      c.gate.release('a')
      await cluster.advance(5000)
      assert.deepEqual(textsOf(there), ['gone'])
    })

    /** Delivers the will while the session is frozen, aborts that migration, migrates the session and republishes the will. */
    async function assertReceivedOnce(abort: () => void | Promise<void>): Promise<void> {
      const client = await subscriber(a, 2)
      client.vanish()
      await cluster.advance(100)
      const { departures, held: sessions } = a.broker.sessions
      departures.freeze('x', sessions.get('x')!.token, 'b', () => undefined)
      fire(c)
      await cluster.advance(100)
      await abort()
      assert.equal(a.broker.sessions.held.get('x')?.departure, undefined)
      const there = acknowledging(b.dial('x'))
      await cluster.advance(120_000)
      fire(b)
      await cluster.advance(1000)
      assert.deepEqual(textsOf(there), ['gone'])
    }

    it('does not receive the will again if it arrived during an aborted migration', () =>
      assertReceivedOnce(() => a.broker.sessions.departures.thaw('x')))

    it('does not receive the will again if the migration is aborted by a crash of the old owner', () =>
      assertReceivedOnce(async () => {
        await cluster.kill(a)
        a = await cluster.restart(a)
        await cluster.advance(30_000)
      }))

    it('does not receive the will again on later owners when the will is republished', async () => {
      const client = acknowledging(await subscriber(a, 2))
      fire(c)
      await cluster.advance(100)
      assert.deepEqual(textsOf(client), ['gone'])
      client.vanish()
      const there = acknowledging(b.dial('x'))
      await cluster.advance(5 * 60_000)
      fire(c)
      await cluster.advance(100)
      const third = acknowledging(c.dial('x'))
      await cluster.advance(5 * 60_000)
      fire(a)
      await cluster.advance(100)
      assert.deepEqual([presentOf(third), textsOf(there), textsOf(third)], [true, [], []])
    })

    it('does not receive the will again after the node that delivered it restarts', async () => {
      const client = acknowledging(await subscriber(a, 2))
      fire(a)
      await cluster.advance(100)
      assert.deepEqual(textsOf(client), ['gone'])
      await cluster.kill(a)
      a = await cluster.restart(a)
      fire(c)
      await cluster.advance(100)
      const again = acknowledging(a.dial('x'))
      await cluster.advance(100)
      const there = acknowledging(b.dial('x'))
      await cluster.advance(5000)
      fire(c)
      await cluster.advance(1000)
      assert.deepEqual([presentOf(there), textsOf(again), textsOf(there)], [true, [], []])
    })

    it('does not receive the will again through an old owner that gets it late', async () => {
      acknowledging(await subscriber(a, 2)).vanish()
      c.gate.hold('a')
      c.publish('t/1', 'held', 2) // blocked by the hold, which also keeps a's migration tail open
      const there = acknowledging(b.dial('x'))
      await cluster.advance(AFTER_TAIL_WAIT_MS)
      fire(b)
      await cluster.advance(100)
      assert.deepEqual(textsOf(there), ['gone'])
      await cluster.kill(b)
      fire(c) // on behalf of the dead node
      b = await cluster.restart(b)
      const again = acknowledging(b.dial('x'))
      await cluster.advance(500)
      c.gate.release('a')
      await cluster.advance(20_000)
      assert.deepEqual([presentOf(again), textsOf(again), isGoneFrom(a)], [true, ['held'], true])
    })
  })

  it('keeps its original expiry time when it migrates while its client is offline', async () => {
    const client = a.dial('x', { properties: { sessionExpiryInterval: 30 } })
    await cluster.advance(50)
    client.vanish()
    await cluster.advance(20_000)
    assert.equal(await cluster.settled(offer(a, 'b')), true)
    assert.ok(!isGoneFrom(b))
    await cluster.advance(12_000)
    assert.ok(isGoneFrom(b))
    assert.ok(isGoneFrom(a))
  })

  it('migrates completely to the node that it is offered to while its client is offline', async () => {
    await queuedOffline(100)
    assert.equal(await cluster.settled(offer(a, 'b')), true)
    await cluster.advance(3000)
    assert.ok(isGoneFrom(a))
    assert.equal(cluster.recordOf('x')?.node, 'b')
    c.publish('t/1', '100')
    await cluster.advance(50)
    const again = acknowledging(b.dial('x'))
    await cluster.advance(200)
    assert.equal(presentOf(again), true)
    assert.deepEqual(textsOf(again), range(101))
  })

  it('stays on the node that its client has moved to if the old owner then offers it to a third node', async () => {
    await queuedOffline(10)
    const there = acknowledging(b.dial('x'))
    while (cluster.recordOf('x')?.node !== 'b') await cluster.advance(1)
    assert.equal(await cluster.settled(offer(a, 'c')), false)
    await cluster.advance(5000)
    assert.deepEqual([cluster.recordOf('x')?.node, there.of('disconnect')], ['b', []])
    assert.deepEqual(textsOf(there), range(10))
  })

  it('stays with its owner while that node is unreachable, and its client gets 0x88 with a reason string', async () => {
    await queuedOffline(10)
    await a.transport.close()
    const there = b.dial('x')
    await cluster.advance(10_000)
    const [connack] = there.of('connack')
    assert.deepEqual(
      [connack?.reasonCode, connack?.properties?.reasonString],
      [0x88, 'the node that has the session cannot be reached'],
    )
    assert.equal(cluster.recordOf('x')?.node, 'a')
  })

  it('neither loses nor duplicates QoS 2 messages if the link between the owners breaks mid-migration', async () => {
    for (const atMs of MOMENTS) {
      cluster = new MigrationCluster()
      ;[a, b, c] = (await cluster.start(['a', 'b', 'c'])) as [MigrationNode, MigrationNode, MigrationNode]
      const cut = (): Promise<void> => Promise.resolve(a.transport.disconnect('b'))
      const { texts, sent, last } = await disturbed(atMs, cut, () => c)
      assert.deepEqual([...texts].sort(byNumber), range(sent), `at ${atMs} ms`)
      assert.equal(presentOf(last), true)
    }
  })
})

function offer(node: MigrationNode, to: string): Promise<boolean> {
  return node.transfer.offer('x', to, node.broker.sessions.held.expiryOf('x') ?? assert.fail('not here'))
}

function byNumber(one: string, other: string): number {
  return Number(one) - Number(other)
}
