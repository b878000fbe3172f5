import assert from 'node:assert/strict'
import type { QueuesView } from '../../src/schemas/admin/queues.ts'
import { runCli } from '../cli/run-cli.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'
import { eventually } from '../support/polling.ts'
import { RealMesh } from '../support/real-mesh.ts'

describe('grapevine queues purge', function () {
  this.timeout(120_000)
  let mesh: RealMesh

  before(async () => {
    const declared = [
      { name: 'jobs', filters: ['jobs/#'], partitions: 3, ordered: true },
      { name: 'audit', filters: ['jobs/0'] },
    ]
    mesh = await RealMesh.start({
      store: 'shared',
      nodeIds: ['node-0', 'node-1'],
      config: { queues: { declared } },
    })
  })
  after(() => mesh.close())

  const cli = (...args: string[]) => runCli(['queues', ...args, '--admin', mesh.node(0).adminUrl])
  const statusOf = async (name: string) =>
    (JSON.parse((await cli('list', '--json')).stdout) as QueuesView).queues.find(queue => queue.name === name)
      ?.status

  it('discards the messages of all partitions, on disk and in flight, and keeps the queue and its consumers', async () => {
    const publisher = await mesh.connect(1, 'publisher')
    await Promise.all(
      Array.from({ length: 6000 }, (_, i) => publisher.publishAsync(`jobs/${i % 30}`, 'old', { qos: 1 })),
    )
    const held: (() => void)[] = []
    const received: string[] = []
    const consumer = await mesh.connect(1, 'consumer', {
      customHandleAcks: (_topic, payload, _packet, done) => {
        received.push(payload.toString())
        if (received.length === 1) held.push(() => done(0))
        else done(0)
      },
    })
    await consumer.subscribeAsync('$queue/jobs', { qos: 1 })
    await eventually(async () => assert(held.length > 0 && (await statusOf('jobs'))?.inflight === 10))

    const { code, stdout } = await cli('purge', 'jobs')
    assert.deepEqual([code, stdout], [0, 'discarded 6000 messages from queue jobs\n'])
    assert.partialDeepStrictEqual(await statusOf('jobs'), { messages: 0, bytes: 0, inflight: 0, done: 0 })
    assert.equal((await statusOf('audit'))?.messages, 200)

    held[0]?.()
    await publisher.publishAsync('jobs/0', 'new', { qos: 1 })
    await eventually(() => assert.deepEqual(received, [...Array<string>(10).fill('old'), 'new']))
  })

  it('refuses an unknown queue, and a filter that it would ignore', async () => {
    assert.match((await cli('purge', 'nothing')).stderr, /no queue of that name/)
    assert.match((await cli('purge', 'audit', '--filter', 'jobs/1')).stderr, /takes no queue options/)
  })
})

describe('a step of a purge', function () {
  this.timeout(60_000)

  it('spares the messages that arrived after the first step, and its removals survive a crash', async () => {
    const queue = { name: 'jobs', filters: ['a'], inflightMax: 10, ackTimeoutMs: 4000, attemptsMax: 2 }
    const world = await ClusterWorld.start(1, { nodes: 1, queues: [queue] })
    const queues = () => world.node('node-0').broker!.features.queues
    const publisher = await world.connect('p', 'node-0')
    const step = async (below?: number) => {
      const id = queues().declared()[0]!.id
      const [[progress]] = await Promise.all([
        queues().purge('jobs', [{ id, below }]),
        world.clock.advance(1100),
      ])
      return progress!
    }
    const publish = async () => {
      publisher.publish('a', 1)
      await world.clock.advance(500)
    }
    await publish()
    const { below, ...first } = await step()
    await publish()
    assert.partialDeepStrictEqual(
      [first, await step(below)],
      [
        { purged: 1, isDone: true },
        { purged: 0, isDone: true },
      ],
    )

    world.node('node-0').crash('killed')
    await world.clock.advance(30_000)
    assert.equal(queues().statusOf('jobs')?.messages, 1)
  })
})
