import assert from 'node:assert/strict'
import { clusterWarnings } from '../../src/health/cluster-warnings.ts'
import { until } from '../contract/harness.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

for (const workers of [1, 2])
  describe(`The health list after a crash, with node.workers ${workers}`, function () {
    this.timeout(120_000)
    let world: ClusterWorld

    /** Returns the kinds and nodes of the warnings, as each running worker lists them. */
    function lists(): string[] {
      const brokers = world.nodes.flatMap(({ broker }) => broker ?? [])
      const reports = brokers.map(broker => broker.healthReport())
      return brokers.map(broker =>
        clusterWarnings({ cluster: broker.clusterStatus(), reports })
          .map(({ kind, nodes }) => `${kind} ${nodes.join()}`)
          .join('; '),
      )
    }

    async function assertSettlesOn(expected: string): Promise<void> {
      await until(
        world.clock,
        `the list "${expected}"`,
        () => lists().every(list => list === expected),
        120_000,
        500,
      )
      await world.clock.advance(10_000)
      assert.deepEqual(new Set(lists()), new Set([expected]))
    }

    function crash(nodeId: string): void {
      for (const worker of world.workersOf(nodeId)) {
        worker.shouldRestart = false
        worker.crash('test')
      }
    }

    async function start(replicationFactor: number): Promise<void> {
      world = await ClusterWorld.start(replicationFactor, { workers })
      await world.subscribe('device', 'node-2', 't').then(client => client.disconnect())
      await assertSettlesOn('')
    }

    function boot(nodeId: string): void {
      for (const worker of world.workersOf(nodeId)) worker.boot()
    }

    const forget = async (nodeId: string): Promise<string> => {
      const outcome = world.node('node-0').broker!.control.forgetNode(nodeId)
      await world.clock.advance(1000)
      return outcome
    }

    afterEach(() => assert.deepEqual(world.uncaughtErrors, []))

    it('keeps a failed-over node until it is forgotten or returns, also on a node that started later', async () => {
      await start(2)
      crash('node-2')
      await assertSettlesOn('node-failed-over node-2')
      for (const worker of world.workersOf('node-1')) worker.restart('keep')
      await world.clock.advance(10_000)
      await assertSettlesOn('node-failed-over node-2')
      assert.equal(await forget('node-2'), 'over')
      await assertSettlesOn('')

      boot('node-2')
      await world.clock.advance(10_000)
      await assertSettlesOn('')
      crash('node-2')
      await assertSettlesOn('node-failed-over node-2')
      boot('node-2')
      await assertSettlesOn('')
    })

    it('omits a node that returned after a failover and was then drained and stopped', async () => {
      await start(2)
      crash('node-2')
      await assertSettlesOn('node-failed-over node-2')
      boot('node-2')
      await assertSettlesOn('')
      for (const worker of world.workersOf('node-2')) {
        worker.shouldRestart = false
        worker.restart()
      }
      await world.clock.advance(10_000)
      await assertSettlesOn('')
      assert.equal(world.node('node-2').isRunning, false)
    })

    if (workers > 1)
      it('does not mistake a node without its first worker for one that has rejoined empty', async () => {
        await start(1)
        world.node('node-2').shouldRestart = false
        world.node('node-2').crash('test')
        await assertSettlesOn('node-down node-2')
        const [warning] = clusterWarnings({
          cluster: world.node('node-0').broker!.clusterStatus(),
          reports: [],
        })
        assert.match(warning!.message, /^worker node-2 is down/)
      })

    it('keeps a node without a replica until it is forgotten', async () => {
      await start(1)
      crash('node-2')
      await assertSettlesOn('node-down node-2')
      assert.equal(await forget('node-2'), 'forgotten')
      await assertSettlesOn('')
    })
  })
