import assert from 'node:assert/strict'
import { queueClientId } from '../../core/queues/queue-names.ts'
import type { SimNode } from '../../sim/world/sim-node.ts'
import { Stage } from '../sim/support/queue-stage.ts'
import { connected, publish, stop } from '../sim/support/queue-state-scenes.ts'

describe('A queue whose last resize is missing from a restored coordination store', function () {
  this.timeout(60_000)

  async function declareAndBackUp(stage: Stage): Promise<void> {
    await stage.declare({ name: 'q', partitions: 2 })
    stage.world.backUpStore()
  }

  async function resizeAndPublish(stage: Stage, node: SimNode): Promise<void> {
    await stage.resize('q', 3)
    await stage.pass(12)
    await publish(stage, await connected(stage, 'p', node), 'q', 12)
  }

  /** Declares `q` and `other`. The first node runs briefly after the backup, so it detects a restore unless another backup is taken. */
  async function startWithFirstNodeDown(stage: Stage): Promise<[SimNode, SimNode, SimNode]> {
    const [stale, first, second] = stage.world.nodes as [SimNode, SimNode, SimNode]
    await stage.boot([first, second])
    await stage.declare({ name: 'other' })
    await declareAndBackUp(stage)
    await stage.boot([stale])
    stop(stale)
    await stage.pass(20)
    return [stale, first, second]
  }

  /** Every write raises the store's revision, and with it the fencing tokens of later claims. */
  async function raiseTokens(stage: Stage): Promise<void> {
    for (let count = 100; count > 0; count--) await stage.update('other', { ackTimeoutMs: 1000 + count })
  }

  async function consumedCount(stage: Stage, node: SimNode): Promise<number> {
    await stage.pass(20)
    stage.client('w', () => ({ reasonCode: 0, delayMs: 1 }), 'q').connect(node.nodeId)
    await stage.pass(3)
    return new Map(stage.got('w')).size
  }

  it('keeps its messages if it is resized before its declaration is repaired', async () => {
    const stage = await new Stage(1, 3).boot()
    const [node] = stage.world.nodes as [SimNode]
    await declareAndBackUp(stage)
    await resizeAndPublish(stage, node)
    stage.world.replaceStore('backup')
    assert.equal(await stage.resize('q', 4), 'resized')
    assert.equal(await consumedCount(stage, node), 12)
  })

  it('is not resized while the nodes that know the last resize are down', async () => {
    const stage = new Stage(1, 3)
    const [stale, ...others] = stage.world.nodes as [SimNode, SimNode, SimNode]
    await stage.boot(others)
    await declareAndBackUp(stage)
    // This node runs after the backup, so it detects the restore, but it misses the resize.
    await stage.boot([stale])
    stop(stale)
    await stage.pass(20)
    await resizeAndPublish(stage, others[0])
    for (const node of others) stop(node)
    stage.world.replaceStore('backup')
    await stage.boot([stale])
    const outcome = await stage.resize('q', 1).catch(String)
    await stage.boot(others)
    assert.equal(await consumedCount(stage, stale), 12)
    assert.match(String(outcome), /have not restored their queues/)
    assert.equal(await stage.resize('q', 1), 'resized')
  })

  it('can be resized again once a node that stays down is forgotten', async () => {
    const stage = await new Stage(1, 3).boot()
    const [node, , down] = stage.world.nodes as [SimNode, SimNode, SimNode]
    await declareAndBackUp(stage)
    await stage.resize('q', 3)
    await stage.pass(30)
    stop(down)
    stage.world.replaceStore('backup')
    await stage.pass(60)
    await assert.rejects(stage.resize('q', 4), /have not restored their queues/)
    void node.broker?.coordinator.knownNodes.retire(down.nodeId)
    await stage.pass(5)
    assert.equal(await stage.resize('q', 4), 'resized')
  })

  it('is told apart from a queue that was failed over and resized while its owner was down', async () => {
    const stage = await new Stage(2, 3).boot()
    const owner = stage.ownerOf(await stage.declare({ name: 'q' }))
    const other = stage.otherThan(owner)
    await publish(stage, await connected(stage, 'p', other), 'q', 12)
    stop(owner)
    await stage.pass(25)
    await consumedCount(stage, other)
    assert.equal(await stage.resize('q', 2), 'resized')
    await stage.pass(20)
    await stage.boot([owner])
    await stage.pass(50)
    assert.equal(stage.got('w').length, 12)
  })

  it('keeps the messages of a node that reused the resize number and is down when the others return', async () => {
    // The outboxes for the offline nodes hold further copies of the messages, up to this limit.
    const stage = new Stage(1, 3, [], { outboxMessagesMax: 10 })
    const [stale, ...others] = await startWithFirstNodeDown(stage)
    stage.world.backUpStore()
    await raiseTokens(stage)
    await stage.resize('q', 3)
    await stage.pass(12)
    for (const node of others) stop(node)

    stage.world.replaceStore('backup')
    await stage.boot([stale])
    assert.equal(await stage.resize('q', 3), 'resized')
    await stage.pass(5)
    await publish(stage, await connected(stage, 'p', stale), 'q', 30)
    stop(stale)
    await stage.pass(20)
    await stage.boot(others)
    await stage.pass(20)
    await stage.boot([stale])
    assert.equal(await consumedCount(stage, stale), 30)
  })

  it('keeps its messages if the resize number is reused and the store has also lost an update', async () => {
    const stage = new Stage(1, 3)
    const [stale, ...others] = await startWithFirstNodeDown(stage)
    stage.world.backUpStore()
    await resizeAndPublish(stage, others[0])
    await stage.update('q', { ackTimeoutMs: 2000 })
    await stage.pass(2)
    for (const node of others) stop(node)

    stage.world.replaceStore('backup')
    await stage.boot([stale])
    assert.equal(await stage.resize('q', 4), 'resized')
    await stage.pass(5)
    await stage.boot(others)
    await stage.pass(20)
    await publish(stage, await connected(stage, 'later', others[0]), 'q', 12)
    assert.equal(await consumedCount(stage, stale), 24)
  })

  it('stores new messages in a partition whose holder was paused while the resize number was reused', async () => {
    const stage = new Stage(1, 3)
    const [stale, ...others] = await startWithFirstNodeDown(stage)
    stage.world.backUpStore()
    await raiseTokens(stage)
    await resizeAndPublish(stage, others[0])
    for (const node of others) node.stop()
    await stage.pass(20)

    stage.world.replaceStore('backup')
    await stage.boot([stale])
    assert.equal(await stage.resize('q', 4), 'resized')
    await stage.pass(5)
    for (const node of others) node.continue(false)
    await stage.pass(30)
    await publish(stage, await connected(stage, 'later', stale), 'q', 24)
    assert.equal(await consumedCount(stage, stale), 36)
  })

  describe('whose holders have also spooled messages for each other', () => {
    /** Resizes the queue without the first node, takes the others down, and starts the first on the restored store. */
    async function loseResize(stage: Stage, takeDown: (node: SimNode) => void): Promise<void> {
      const [stale, first, second] = stage.world.nodes as [SimNode, SimNode, SimNode]
      await resizeAndPublish(stage, first)
      takeDown(second)
      await stage.pass(20)
      await publish(stage, await connected(stage, 'spooled', first), 'q', 12)
      takeDown(first)
      await stage.pass(20)
      stage.world.replaceStore('backup')
      await stage.boot([stale])
    }

    it('keeps its messages if they return one by one with onOwnerLost: fresh', async () => {
      const stage = new Stage(1, 3, [], { onOwnerLost: 'fresh' })
      const [stale, ...holders] = await startWithFirstNodeDown(stage)
      await loseResize(stage, stop)
      for (const node of holders) {
        await stage.boot([node])
        await stage.pass(20)
      }
      assert.equal(await consumedCount(stage, stale), 24)
    })

    for (const hidesRestore of [false, true])
      it(`keeps its messages if they were paused during a rival resize${hidesRestore ? ', and the revisions hide the restore' : ''}`, async () => {
        const stage = new Stage(1, 3)
        const [stale, ...holders] = await startWithFirstNodeDown(stage)
        stage.world.backUpStore()
        await loseResize(stage, node => node.stop())
        if (hidesRestore) for (let round = 0; round < 2; round++) await raiseTokens(stage)
        assert.equal(await stage.resize('q', 4), 'resized')
        await stage.pass(5)
        await publish(stage, await connected(stage, 'stale', stale), 'q', 12)
        for (const node of holders) node.continue(false)
        await stage.pass(20)
        assert.equal(await consumedCount(stage, stale), 36)
      })
  })

  for (const [onOwnerLost, detectsRestore] of [
    ['wait', false],
    ['fresh', true],
  ] as const)
    describe(`resized on a node that ${detectsRestore ? 'detects' : 'cannot detect'} the restore (onOwnerLost: ${onOwnerLost})`, () => {
      for (const [number, partitions, tokens] of [
        ['the same', 1],
        ['the same', 3],
        ['the same', 4],
        ['a higher', 4],
        ['a lower', 4],
        ['the same', 3, 'lower'],
        ['the same', 4, 'lower'],
      ] as const)
        it(`keeps its messages if the resize to ${partitions} takes ${number} resize number${tokens === undefined ? '' : ' and lower fencing tokens'}`, async () => {
          const stage = new Stage(1, 3, [], { onOwnerLost })
          const [stale, first, second] = await startWithFirstNodeDown(stage)
          if (!detectsRestore) stage.world.backUpStore()
          if (number === 'a lower') await stage.resize('other', 2)
          if (tokens === 'lower') await raiseTokens(stage)
          await resizeAndPublish(stage, first)
          // Some of these messages stay in the outbox of the first node.
          stop(second)
          await stage.pass(20)
          await publish(stage, await connected(stage, 'spooled', first), 'q', 12)
          stop(first)

          stage.world.replaceStore('backup')
          await stage.boot([stale])
          if (number === 'a higher') await stage.resize('other', 2)
          assert.equal(await stage.resize('q', partitions), 'resized')
          await stage.pass(5)
          await publish(stage, await connected(stage, 'stale', stale), 'q', 12)
          await stage.boot([first, second])
          await stage.pass(20)
          await publish(stage, await connected(stage, 'later', stale), 'q', 12)

          await consumedCount(stage, stale)
          const got = Object.groupBy(new Map(stage.got('w')).keys(), payload => payload.split('-')[0] ?? '')
          const counts = ['p', 'spooled', 'stale', 'later'].map(publisher => got[publisher]?.length)
          assert.deepEqual(counts, [12, 12, 12, 12])
          const stored = stage.world.nodes
            .flatMap(({ broker }) => [...(broker?.mqtt.sessions.held.loaded.keys() ?? [])])
            .filter(clientId => clientId.startsWith(queueClientId('q')))
          assert.equal(stored.length, number === 'a lower' ? 3 : partitions)
        })
    })
})
