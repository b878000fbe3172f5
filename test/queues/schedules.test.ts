import assert from 'node:assert/strict'
import type { QueueScene, SceneResult } from '../sim/support/queue-scenes.ts'
import { sharedSimulator } from '../sim/support/test-simulations.ts'

/** Precisely timed scenarios on simulated nodes. */
describe('a message of a durable queue', function () {
  this.timeout(60_000)
  const simulate = sharedSimulator()
  const play = <Scene extends QueueScene>(scene: Scene): Promise<SceneResult<Scene>> =>
    simulate<SceneResult<Scene>>({ kind: 'queue-scene', scene })

  it('is not delivered by a previous owner that resumes after a failover', async () => {
    const { before, after } = await play('the owner is paused until after a failover')
    assert.deepEqual(new Map(before), new Map([['p-1', 1], ['p-2', 1]])) // prettier-ignore
    assert.deepEqual(after, before)
  })

  it('is enqueued once if the owner stores it but crashes before confirming that to the publisher’s node', async () => {
    const { before, outstanding, got } = await play('acceptance lost with the owner')
    assert.deepEqual([before, outstanding, got], [1, 0, [['p-1', 1]]])
  })

  it('is not redelivered if its consumer acknowledged it while the owner was down', async () => {
    assert.deepEqual(await play('answer after the death of the owner'), { left: 0, got: [['p-1', 1]] })
  })

  it('uses up an attempt when it times out, but the messages behind it do not', async () => {
    const { left, got } = await play('a slow message in front')
    assert.equal(left, 0)
    assert.deepEqual(new Map(got), new Map([['p-1', 2], ['p-2', 1], ['p-3', 1], ['p-4', 1]])) // prettier-ignore
  })

  it('is withheld from a consumer that is overdue on an earlier message, even if that is the only consumer', async () => {
    const { meanwhile, left, got } = await play('the only consumer is late')
    assert.deepEqual(meanwhile, [['p-1', 1]])
    assert.deepEqual([left, got], [0, [['p-1', 1], ['p-2', 1]]]) // prettier-ignore
  })

  it('is dead-lettered once if the owner crashes before committing its removal', async () => {
    const { before, after, got } = await play('a dead letter twice')
    assert.deepEqual([before, after], [[0, 1], [0, 1]]) // prettier-ignore
    assert.equal(got.length, 2)
  })

  it('waits in its own queue (parked) instead of being dead-lettered while the dead-letter queue is full', async () => {
    assert.deepEqual(await play('no room for dead letters'), { parked: [1, 0], letters: 1 })
  })

  it('is not counted as done if it was dropped while a consumer held it', async () => {
    const { messages, dropped, done, got } = await play('the oldest is dropped while in flight')
    assert.deepEqual([messages, dropped, done], [2, 2, 2])
    assert.deepEqual(got.map(([payload]) => payload), ['p-1', 'p-3', 'p-4']) // prettier-ignore
  })

  it('is not completed by an acknowledgement for a deleted queue of the same name', async () => {
    assert.deepEqual(await play('deleted and declared again'), { left: 1, got: [['p-1', 1], ['p-2', 1]] }) // prettier-ignore
  })

  it('reaches a stream reader once across a restart of the owner', async () => {
    const { left, got } = await play('a reader whose queue is away for a while')
    assert.deepEqual([left, got], [4, ['p-1', 'p-2', 'p-3', 'p-4']])
  })

  it('is not delivered by an ordered queue before it is committed to disk', async () => {
    assert.deepEqual(await play('a slow disk'), { before: [], after: [['p-1', 1]] })
  })

  it('keeps its order within its key in an ordered queue when a node crashes during a resize', async () => {
    const { got } = await play('an owner dies while partitions are added')
    const all = Array.from({ length: 27 }, (_, index) => index + 1)
    assert.deepEqual(new Set(got), new Set(all))
    for (let key = 1; key <= 3; key++) {
      const ofKey = [...new Set(got.filter(number => number % 3 === key % 3))]
      assert.deepEqual(ofKey, all.filter(number => number % 3 === key % 3)) // prettier-ignore
    }
  })

  it('keeps its position in an ordered queue if it was in the outbox of a node that was offline during a resize', async () => {
    const { got } = await play('a resize while the node of the publisher is offline')
    assert.deepEqual(got, ['p-1', 'p-2', 'p-3', 'p-4', 'p-5', 'p-6'])
  })

  it('reaches the consumer of an ordered queue once and in order after the old partition’s offline owner missed a resize', async () => {
    const { got } = await play('a resize while the owner is offline')
    assert.deepEqual(got, ['p-1', 'p-2', 'p-3'])
  })

  it('keeps its position in an ordered queue when a network partition interrupts the queue’s migration and the new owner restarts', async () => {
    const { hasMoved, meanwhile, got } = await play('a long ordered queue moves through a cut')
    assert.ok(hasMoved && (meanwhile ?? 0) < 63)
    const all = Array.from({ length: 63 }, (_, index) => `p-${index + 1}`)
    assert.deepEqual([...new Set(got.map(([payload]) => payload))], all)
  })

  it('stays with its consumer beyond ackTimeoutMs while that consumer is still acknowledging the messages of other partitions', async () => {
    assert.deepEqual(await play('a slow consumer of several partitions'), { slow: 5, other: 4 })
  })

  it('migrates with its partition to a node that joins', async () => {
    const { before, after, got } = await play('partitions and a joining node')
    assert.deepEqual(before, ['node-0', 'node-0'])
    assert.deepEqual([after.toSorted(), got], [['node-0', 'node-1'], 9]) // prettier-ignore
  })

  it('is delivered again as a first attempt when its consumer reconnects to another node', async () => {
    const { left, got } = await play('a consumer goes to another node')
    assert.equal(left, 0)
    assert.deepEqual(got, [['p-1', 1], ['p-2', 1], ['p-1', 1], ['p-2', 1]]) // prettier-ignore
  })
})
