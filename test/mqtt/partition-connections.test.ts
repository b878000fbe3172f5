import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import type { Delivery, QueueFrame, QueueConsumer } from '../../core/ports/queues.ts'
import type { Publication } from '../../core/publication.ts'
import { PartitionConnections } from '../../src/queues/consumers/partition-connections.ts'

const publication: Publication = {
  topic: 't',
  payload: Buffer.from('work'),
  qos: 1,
  retain: false,
  properties: undefined,
  expiresAtMs: undefined,
  publisher: '',
}

/** A node with a consumer whose queue is on `owner`. */
class Scene {
  owner = 'a'
  isDeleted = false
  readonly clock = new VirtualClock()
  readonly sent: (readonly [nodeId: string, frame: QueueFrame])[] = []
  readonly given: Delivery[] = []
  hear: (from: string, frame: QueueFrame) => void = () => undefined
  readonly connections = new PartitionConnections({
    nodeId: 'here',
    clock: this.clock,
    timeline: this.clock,
    journal: { appended: 0, committed: 0 },
    isDeleted: () => this.isDeleted,
    find: () => Promise.resolve(this.owner),
    links: {
      send: (nodeId, frame) => {
        this.sent.push([nodeId, frame])
        return true
      },
      onFrame: listener => (this.hear = listener),
    },
  })
  readonly consumer: QueueConsumer = {
    clientId: 'c',
    nodeId: 'here',
    credit: 5,
    canAccept: () => true,
    deliver: delivery => {
      this.given.push(delivery)
      return true
    },
  }
  readonly attachment = this.connections.connect('jobs', this.consumer)

  give(from: string, position: number): void {
    this.hear(from, { type: 'give', attachmentId: 1, queueId: 'id', position, attempt: 1, publication })
  }

  sentTo(nodeId: string, type: QueueFrame['type']): QueueFrame[] {
    return this.sent.filter(([to, frame]) => to === nodeId && frame.type === type).map(([, frame]) => frame)
  }
}

describe('the consumer of a durable queue that another node owns', () => {
  it('understands the JSON field names that released versions use in a delivery and in a request for credit', async () => {
    const scene = new Scene()
    const requests: boolean[] = []
    scene.consumer.requestCredit = hasPriority => requests.push(hasPriority)
    await scene.clock.advance(1)
    const give = '{"type":"give","attachmentId":1,"queueId":"id","position":1,"attempt":1,"isToBeSaid":true}'
    scene.hear('a', { ...(JSON.parse(give) as object), publication } as QueueFrame)
    scene.hear('a', JSON.parse('{"type":"wants","attachmentId":1,"isNeeded":true}') as QueueFrame)
    assert.deepEqual([scene.given[0]?.needsTopicAck, requests], [true, [true]])
    scene.connections.stop()
  })

  it('is not given messages that a previous owner of the queue sends', async () => {
    const scene = new Scene()
    await scene.clock.advance(1)
    scene.give('a', 1)
    scene.owner = 'b'
    scene.connections.linkDown('a')
    await scene.clock.advance(1001)
    scene.give('a', 2)
    scene.give('b', 2)
    assert.deepEqual(scene.given.map(({ position }) => position), [1, 2]) // prettier-ignore
    assert.equal(scene.sentTo('a', 'answer').length, 1)
    scene.connections.stop()
  })

  it('forgets unconfirmed acknowledgements once their partition has been deleted', async () => {
    const scene = new Scene()
    await scene.clock.advance(1)
    scene.give('a', 1)
    scene.attachment.settle({ queueId: 'id', position: 1 }, 'done')
    scene.isDeleted = true
    await scene.clock.advance(5000)
    scene.isDeleted = false
    await scene.clock.advance(5000)
    assert.deepEqual(scene.sentTo('a', 'finished'), [])
    scene.connections.stop()
  })

  it('repeats acknowledgements, also to a new owner, until they are confirmed', async () => {
    const scene = new Scene()
    await scene.clock.advance(1)
    scene.give('a', 1)
    scene.attachment.settle({ queueId: 'id', position: 1 }, 'done')
    scene.owner = 'b'
    scene.connections.linkDown('a')
    await scene.clock.advance(1001)
    const names = { queue: 'jobs', queueId: 'id', positions: [1] }
    assert.deepEqual(scene.sent.slice(-2).map(([to, { type }]) => `${type} ${to}`), ['finished b', 'attach b']) // prettier-ignore
    assert.deepEqual(scene.sentTo('b', 'finished'), [{ type: 'finished', ...names }])
    await scene.clock.advance(5000)
    const count = scene.sentTo('b', 'finished').length
    assert(count > 1)
    scene.hear('b', { type: 'confirmed', ...names })
    await scene.clock.advance(5000)
    assert.equal(scene.sentTo('b', 'finished').length, count)
    scene.connections.stop()
  })

  it('reports pending acknowledgements before attaching when the queue migrates to its node', async () => {
    const scene = new Scene()
    await scene.clock.advance(1)
    scene.give('a', 1)
    scene.attachment.settle({ queueId: 'id', position: 1 }, 'done')
    scene.owner = 'here'
    scene.connections.linkDown('a')
    const heard: string[] = []
    const note = (what: string) => () => void heard.push(what)
    scene.connections.setOpen('jobs', {
      attach: note('attach'),
      detach: note('detach'),
      creditChanged: note('credited'),
      settle: note('answer'),
      finished: note('finished'),
      declined: note('declined'),
    })
    await scene.clock.advance(1)
    assert.deepEqual(heard, ['finished', 'attach'])
    scene.connections.stop()
  })
})
