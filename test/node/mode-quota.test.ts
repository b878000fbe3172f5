import assert from 'node:assert/strict'
import { ModeWorld, type ModeNode } from './support/mode-world.ts'

const MINUTE_MS = 60_000

describe('etcd mode near the quota', function () {
  this.timeout(60_000)
  let world: ModeWorld
  let first: ModeNode
  let second: ModeNode

  beforeEach(async () => {
    world = new ModeWorld(1, 'etcd')
    world.prepare = node => world.fill(0, [node])
    ;[first, second] = (await world.start('node-0', 'node-1', 'node-2')) as [ModeNode, ModeNode]
    world.hasChurn = true
    await world.advance(500)
  })

  const isPaused = ({ mode }: ModeNode): boolean => mode.paused !== undefined

  /** The deadline is before the next periodic reading of the store's size. */
  async function pause(nodes = world.nodes): Promise<void> {
    world.fill(0.7, nodes)
    await world.until('writes are paused', () => nodes.every(isPaused), 10_000)
  }

  async function assertPropagates(node: ModeNode, filter: string): Promise<void> {
    node.subscribe(filter)
    await world.until('every member has the subscription', () => node.promised.has(filter), 150)
  }

  /** Changes one subscription of `first` every `intervalMs`, and none of the other nodes. */
  function churnAlone(intervalMs: number): { cancel(): void } {
    world.hasChurn = false
    return world.clock.repeat(intervalMs, () =>
      first.filters.has('t') ? first.unsubscribe('t') : first.subscribe('t'),
    )
  }

  it('keeps writing below 70 %', async () => {
    world.fill(0.69)
    await world.advance(6000)
    assert.ok(!world.nodes.some(isPaused))
  })

  it('stops writing, deletes its records, and propagates subscriptions without delay', async () => {
    await pause()
    await world.advance(500)
    const { revision } = world.service.state
    await world.assertConverged()
    await assertPropagates(first, 'while/paused')
    assert.deepEqual([world.service.state.revision, world.routeKeys()], [revision, []])
    assert.equal(first.logger.lines.filter(line => line.includes('paused writing')).length, 1)
  })

  it('sends the changes that were queued for etcd to members that have not paused', async () => {
    first.store.answerDelayMs = 200
    await pause([first])
    await assertPropagates(first, 'from/paused')
    await assertPropagates(second, 'to/paused')
    await world.assertConverged()
    for (const { exchange } of world.nodes) assert.equal(exchange.stats.repairs, 0)
  })

  it('resumes only when there is space and the load would not fill it again', async () => {
    await pause()
    const churn = churnAlone(100)
    world.fill(0.65)
    await world.clock.advance(2 * MINUTE_MS)
    assert.ok(world.nodes.every(isPaused))
    world.fill(0.1)
    await world.clock.advance(2 * MINUTE_MS)
    assert.deepEqual(world.nodes.map(isPaused), [true, false, false])
    churn.cancel()
    await world.clock.advance(2 * MINUTE_MS)
    assert.ok(!isPaused(first))
    assert.equal(world.routeKeys().filter(key => key.includes('/base/')).length, 3)
    await assertPropagates(first, 'after/pause')
  })

  it('resumes after an hour on the only busy member, if its own load fits', async () => {
    await pause()
    churnAlone(1000)
    world.fill(0.5)
    await world.clock.advance(59 * MINUTE_MS)
    assert.ok(isPaused(first))
    await world.clock.advance(2 * MINUTE_MS)
    assert.ok(!isPaused(first))
  })

  it('pauses at the first refused write if etcd hides its size', async () => {
    first.store.reported = { quotaBytes: undefined, quotaSource: 'hidden' }
    first.store.isFull = true
    await world.until('writes are paused', () => isPaused(first), 200)
    await assertPropagates(first, 'while/full')
  })

  for (const phase of [undefined, 'write-both', 'compare', 'cut-over'] as const)
    it(`switches to gossip if a member pauses ${phase ? `in ${phase}` : 'beforehand'}`, async () => {
      const member = world.nodes.find(node => node !== world.leader && node !== first) ?? assert.fail()
      if (phase === undefined) await pause([member])
      else first.hold(phase)
      await world.begin(first, 'gossip')
      if (phase !== undefined) {
        await world.reach(phase)
        await pause([member])
        first.release()
      }
      await world.until('the mode is gossip', () => member.mode.mode === 'gossip', 5000)
      await world.assertConverged()
      assert.deepEqual([isPaused(member), world.routeKeys()], [false, []])
    })
})
