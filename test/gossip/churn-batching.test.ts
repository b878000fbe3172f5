import assert from 'node:assert/strict'
import { InterestWorld } from './interest-harness.ts'
import type { InterestNode } from './interest-harness.ts'

const NODES = 21
const PEERS = NODES - 1

describe('Churn batching, which holds back subscription changes while a node makes many,', function () {
  this.timeout(30_000)
  let world: InterestWorld
  let busy: InterestNode
  let quiet: InterestNode
  let sessions: number

  /** Subscribes to `count` new filters, as one SUBSCRIBE does. */
  function subscribe(node: InterestNode, count = 10): void {
    const session = sessions++
    for (let i = 0; i < count; i++) node.subscribe(`device/${session}/${i}`)
  }

  /** Returns the virtual time that a SUBSCRIBE waits for all peers. */
  async function subackMs(node: InterestNode, count = 10): Promise<number> {
    const startMs = world.clock.now()
    const outcomes: boolean[] = []
    subscribe(node, count)
    node.exchange.whenApplied('all', 200, isApplied => outcomes.push(isApplied))
    while (outcomes.length === 0) await world.advance(1)
    assert.deepEqual(outcomes, [true])
    return world.clock.now() - startMs
  }

  /** Subscribes the busy node to 30 new filters every 10 ms, the load of 300 new sessions per second with 10 filters each. */
  async function churn(ms: number, afterEach = (): void => undefined): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 10) {
      subscribe(busy, 30)
      afterEach()
      await world.advance(10)
    }
  }

  beforeEach(async () => {
    world = new InterestWorld()
    sessions = 0
    const nodes = Array.from({ length: NODES }, (_, i) => world.join(`node-${i}`, i + 1))
    ;[busy, quiet] = nodes as [InterestNode, InterestNode]
    await world.advance(100)
  })

  it('batches the changes of concurrent migrations, but delays neither a single migration nor a SUBACK', async () => {
    const migrate = (): void => busy.exchange.migrating(() => subscribe(busy, 1))
    for (const count of [1, 2]) {
      for (let i = 0; i < count; i++) migrate()
      await world.advance(60)
      assert.deepEqual(quiet.seen('node-0'), busy.wanted)
    }
    migrate()
    await world.advance(60)
    assert.equal(busy.exchange.isAppliedUpTo(world.clock.now()), false)
    await world.advance(100)
    assert.deepEqual(quiet.seen('node-0'), busy.wanted)
    migrate()
    // A SUBSCRIBE to a filter that a migration has just added changes nothing itself.
    assert.ok((await subackMs(busy, 0)) < 50)
  })

  it('streams the changes about every 100 ms under sustained churn, without timing out a SUBACK barrier', async () => {
    await churn(2000)
    const { stats } = busy.exchange
    const before = { ...stats }
    const outcomes: boolean[] = []
    await churn(1000, () => busy.exchange.whenApplied('all', 30, isApplied => outcomes.push(isApplied)))
    assert.equal(stats.deltasSent, before.deltasSent)
    const batches = (stats.deltasStreamed - before.deltasStreamed) / PEERS
    assert.ok(batches >= 9 && batches <= 12, `${batches} batches in a second`)
    await world.advance(150)
    assert.deepEqual(outcomes, new Array<boolean>(100).fill(true))
    assert.deepEqual(quiet.seen('node-0'), busy.wanted)
  })

  it('does not delay a SUBSCRIBE on another node, or on the same node once the churn has ended', async () => {
    const usualMs = await subackMs(quiet)
    await churn(1000)
    assert.ok((await subackMs(quiet)) <= usualMs)
    await world.advance(200)
    assert.ok((await subackMs(busy)) <= usualMs)
  })

  it('adds at most 20 ms per SUBACK for a client that awaits each SUBACK, even after one large SUBSCRIBE', async () => {
    const usualMs = await subackMs(quiet)
    await subackMs(busy, 1000)
    for (let i = 0; i < 100; i++) assert.ok((await subackMs(busy)) <= usualMs + 20)
  })
})
