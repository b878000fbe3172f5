import assert from 'node:assert/strict'
import { statusOf } from '../../sim/checkers/device-status.ts'
import { ClusterWorld } from './support/cluster-world.ts'
import {
  assertLastWins,
  assertOrdered,
  assertStatus,
  boot,
  CLEAN,
  clockWarnings,
  FIVE_MINUTES_MS,
  kill,
  PERSISTENT,
  retainedValues,
  setClock,
  startSkewed,
  valveStampTime,
} from './support/skewed-cluster.ts'

const YEAR_MS = 365 * 86_400_000

describe('Clock skew:', () => {
  for (const aheadMs of [FIVE_MINUTES_MS, -FIVE_MINUTES_MS])
    describe(`a clock that is five minutes ${aheadMs > 0 ? 'ahead' : 'behind'}`, () => {
      it('is outvoted after restarts of either remaining node, or of both, while the third is down', async () => {
        const world = await startSkewed(aheadMs)
        kill(world, 'node-2')
        for (const nodeIds of [['node-0'], ['node-1'], ['node-0', 'node-1']]) {
          await world.clock.advance(2000)
          kill(world, ...nodeIds)
          await boot(world, ...nodeIds)
          await assertOrdered(world, 'node-0', 'node-1')
        }
        assert.match(clockWarnings(world).join(), /^clock-\w+ node-0: [^,]+ the other machines, [^,]+$/)
      })

      for (const role of ['failed node', 'replica host', 'third node'])
        it(`does not let the wills of a failover decide a status, on the ${role}`, async () => {
          const world = await ClusterWorld.start(2)
          const host = world.node('node-1').broker?.replica?.at ?? assert.fail()
          const third = host === 'node-0' ? 'node-2' : 'node-0'
          setClock(world, { 'failed node': 'node-1', 'replica host': host }[role] ?? third, aheadMs)
          await world.clock.advance(3000)
          const devices = [
            ['absent-persistent', PERSISTENT, 'offline'],
            ['absent-clean', CLEAN, 'offline'],
            ['replaced-persistent', PERSISTENT, 'online'],
            ['replaced-clean', CLEAN, 'online'],
          ] as const
          for (const [name, profile] of devices) {
            const device = await world.connect(name, 'node-1', { ...profile, statusTopic: name })
            device.disableReconnect()
          }
          kill(world, 'node-1')
          // The wills of the failed node are published after these messages, but belong before them.
          await world.clock.advance(2500)
          const successor = await world.connect('successor', third)
          for (const [name, , status] of devices)
            if (status === 'online') successor.publish(name, 1, { retain: true })
          await world.clock.advance(20_000)
          for (const [name, , status] of devices)
            assert.deepEqual((await retainedValues(world, name)).map(statusOf), [status], name)
        })

      it('does not let the wills of its restarted node replace later messages', async () => {
        const world = await startSkewed(aheadMs)
        await world.subscribe('watcher', 'node-2', 'status')
        const device = await world.connect('device', 'node-0', PERSISTENT)
        device.disableReconnect()
        kill(world, 'node-0')
        await world.clock.advance(1000)
        await world.connect('device', 'node-1', PERSISTENT)
        await boot(world, 'node-0')
        await assertStatus(world, 'online')
      })
    })

  it('a machine has one vote, however many workers it has', async () => {
    const world = await startSkewed(-FIVE_MINUTES_MS, { workers: 3 })
    kill(world, 'node-1.w1', 'node-1.w2', 'node-2.w1', 'node-2.w2')
    await world.clock.advance(15_000)
    await assertOrdered(world, 'node-0.w1', 'node-1')
    assert.match(clockWarnings(world).join(), /^clock-behind node-0, node-0.w1, node-0.w2: /)
  })

  it('the workers of a slow machine keep their stored stamps when they restart and see only each other', async () => {
    const world = await startSkewed(-FIVE_MINUTES_MS, { workers: 2, retained: { isIndexShared: false } })
    await assertLastWins(world, 'node-0')
    const time = valveStampTime(world)
    kill(world, ...world.nodes.map(({ nodeId }) => nodeId))
    await world.clock.advance(15_000)
    await boot(world, 'node-0', 'node-0.w1')
    await world.clock.advance(1000)
    assert.equal(valveStampTime(world), time)
  })

  for (const aheadMs of [3 * YEAR_MS, -3 * YEAR_MS])
    it(`a clock that is years ${aheadMs > 0 ? 'ahead' : 'behind'} stays out of the stamps`, async () => {
      const world = await startSkewed(aheadMs)
      await assertOrdered(world, 'node-0', 'node-1')
      assert.equal(world.node('node-0').isReady, aheadMs < 0)
    })

  it('the cluster time follows when all clocks are set', async () => {
    const world = await startSkewed(0)
    await assertLastWins(world, 'node-2')
    world.clock.jumpWallClock(-FIVE_MINUTES_MS)
    await world.clock.advance(3000)
    await assertOrdered(world, 'node-0', 'node-1')
    assert.deepEqual(clockWarnings(world), [])
  })

  for (const startMs of [-450, 0])
    it(`both of two machines warn if their clocks ${startMs === 0 ? 'drift apart' : 'differ at the start'}`, async () => {
      const world = await startSkewed(startMs, { nodes: 2 })
      for (let aheadMs = startMs; aheadMs >= -450; aheadMs -= 90) {
        setClock(world, 'node-0', aheadMs)
        await world.clock.advance(2000)
      }
      const expected = /^clock-ahead node-1: .* that of node-0.*\nclock-behind node-0: .* that of node-1/
      assert.match(clockWarnings(world).join('\n'), expected)
    })
})
