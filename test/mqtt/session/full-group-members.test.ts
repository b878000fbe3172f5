import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import { eligibility } from '../../../core/shared-members.ts'
import type { MqttOptions } from '../../../src/mqtt/mqtt-options.ts'
import type { Session } from '../../../src/mqtt/session/session.ts'
import { publication } from '../../routing/support/forwarding-node.ts'
import type { MemoryClient } from '../support/memory-stream.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const MEMBERS = 100
const FILTER = '$share/g/t'
const persistent = { clean: false, properties: { sessionExpiryInterval: 3600 } }

describe('A shared subscription whose members are all full', () => {
  let harness: MqttHarness
  let publisher: MemoryClient
  let clients: MemoryClient[]
  let sessions: Session[]
  let askedCount: number
  let messageId: number

  async function start(options: Partial<MqttOptions>, areConnected: boolean): Promise<void> {
    harness = new MqttHarness({ queueDrop: 'newest', ...options })
    publisher = await harness.connect('publisher')
    clients = []
    sessions = []
    askedCount = messageId = 0
    for (let i = 0; i < MEMBERS; i++) {
      const client = await join(`member-${i}`)
      await harness.subscribe(client, `own/${i}`)
      if (!areConnected) client.vanish()
    }
    await harness.settle()
  }

  async function join(clientId: string): Promise<MemoryClient> {
    const client = await harness.connect(clientId, persistent)
    await harness.subscribe(client, FILTER)
    const session = harness.broker.sessions.held.get(clientId)!
    const hasRoomFor = session.hasRoomFor.bind(session)
    session.hasRoomFor = message => ++askedCount > 0 && hasRoomFor(message)
    clients.push(client)
    sessions.push(session)
    return client
  }

  async function publish(count: number, packet: Partial<IPublishPacket> = {}): Promise<void> {
    const flags = { qos: 1, dup: false, retain: false } as const
    for (let i = 0; i < count; i++)
      publisher.send({
        cmd: 'publish',
        topic: 't',
        payload: 'm',
        ...flags,
        messageId: ++messageId,
        ...packet,
      })
    await harness.settle()
  }

  /** Returns the member with space that the group would choose. */
  function memberWithRoom(payloadBytes = 1): string | undefined {
    const message = { ...publication('', 1), topic: 't', payload: Buffer.alloc(payloadBytes) }
    const [group] = harness.localRouter.groups('t')
    return group!.peek(undefined, eligibility.keeping, message)?.subscriber.clientId
  }

  for (const queueDrop of ['newest', 'oldest'] as const)
    for (const areConnected of [false, true])
      it(`asks only a few ${areConnected ? 'connected' : 'offline'} members that drop the ${queueDrop} message`, async () => {
        await start({ queueMessagesMax: 1, queueDrop }, areConnected)
        await publish(MEMBERS + 1)
        askedCount = 0
        const [group] = harness.localRouter.groups('t')
        for (let i = 0; i < 600; i++) harness.localRouter.deliverToMember(publication('m', 1), group!)
        assert.ok(askedCount < MEMBERS, `asked ${askedCount} times`)
      })

  it('finds the member that has acknowledged a message, each time', async () => {
    await start({ queueMessagesMax: 1 }, true)
    await publish(MEMBERS)
    for (const i of [57, 3, 57]) {
      assert.equal(memberWithRoom(), undefined)
      clients[i]!.send({ cmd: 'puback', messageId: clients[i]!.of('publish').at(-1)!.messageId! })
      await harness.settle()
      assert.equal(memberWithRoom(), `member-${i}`)
      await publish(1)
    }
  })

  it('finds that member after many changes of other full sessions', async () => {
    await start({ queueMessagesMax: 1 }, true)
    await publish(MEMBERS)
    assert.equal(memberWithRoom(), undefined)
    clients[57]!.send({ cmd: 'puback', messageId: 1 })
    await harness.settle()
    const other = sessions[0]!
    for (let i = 0; i < 1000; i++) {
      other.watchRoom()
      other.queue.onChanged?.()
    }
    assert.equal(memberWithRoom(), 'member-57')
  })

  it('finds the member that has space for a smaller message', async () => {
    await start({ queueBytesMax: 1000 }, false)
    for (let i = 0; i < MEMBERS; i++)
      await publish(1, { topic: `own/${i}`, payload: Buffer.alloc(i === 57 ? 500 : 900) })
    assert.equal(memberWithRoom(800), undefined)
    assert.equal(memberWithRoom(200), 'member-57')
  })

  it('finds a new member', async () => {
    await start({ queueMessagesMax: 1 }, false)
    await publish(MEMBERS)
    assert.equal(memberWithRoom(), undefined)
    await join('newcomer')
    assert.equal(memberWithRoom(), 'newcomer')
  })

  it('finds the member whose message has expired, before that is removed', async () => {
    await start({ queueMessagesMax: 1 }, false)
    await harness.clock.advance(300)
    await publish(1, { topic: 'own/57', properties: { messageExpiryInterval: 5 } })
    await publish(MEMBERS - 1)
    assert.equal(memberWithRoom(), undefined)
    await harness.clock.advance(5100)
    assert.equal(sessions[57]!.queuedCount, 1)
    assert.equal(memberWithRoom(), 'member-57')
  })

  it('finds a member once the disk is no longer full, or one connects', async () => {
    await start({}, false)
    for (const isFull of [true, false, true]) {
      harness.room.isFull = isFull
      assert.equal(memberWithRoom() === undefined, isFull)
    }
    await harness.connect('member-57', persistent)
    assert.equal(memberWithRoom(), 'member-57')
  })

  it('finds a member once the share of the disk has grown', async () => {
    await start({ sharesDisk: true }, false)
    const payloadBytes = harness.diskShare.floors.sessionBytes
    harness.diskShare.spareBytes = 0
    assert.equal(memberWithRoom(payloadBytes), undefined)
    harness.diskShare.spareBytes = 10 * payloadBytes
    assert.notEqual(memberWithRoom(payloadBytes), undefined)
  })
})
