import assert from 'node:assert/strict'
import { DelayWorld } from './delay-world.ts'

/** More than the scheduler has in flight. */
const BURST = 1200

describe('Delayed messages beside a slow subscriber', function () {
  this.timeout(60_000)
  let delay: DelayWorld

  afterEach(() => assert.deepEqual(delay.world.uncaughtErrors, []))

  /** Fills the session of a subscriber that does not acknowledge, with a burst that is followed by one message for another subscriber. */
  async function start(isRemote: boolean, filters: readonly string[]) {
    delay = await DelayWorld.start({}, { nodes: 2, queueBytesMax: 4000 })
    const node = isRemote ? delay.others[0] : delay.owner
    const slow = await delay.connect(node)
    slow.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map(topic => ({ topic, qos: 1 })) })
    slow.pause()
    const healthy = await delay.subscribe(node, 'site/doors/+')
    const publisher = await delay.connect(delay.owner, { protocolVersion: 4 })
    for (let i = 0; i < BURST; i++) publisher.publish(`$delayed/2/site/valves/${i % 100}`, String(i))
    publisher.publish('$delayed/3/site/doors/1')
    await delay.pass(4)
    return { slow, healthy }
  }

  for (const [kind, isRemote, filters] of [
    ['on the owner', false, ['$share/g/site/valves/#']],
    ['on another node', true, ['site/valves/+']],
    ['in a group on another node', true, ['$share/g/site/valves/#']],
    ['with many subscriptions', true, Array.from({ length: 100 }, (_, i) => `site/valves/${i}`)],
  ] as const)
    it(`wait only if it matches them, and arrive complete and in order (${kind})`, async () => {
      const { slow, healthy } = await start(isRemote, filters)
      assert.deepEqual(healthy.topics, ['site/doors/1'])
      assert.ok(delay.status.queue.messages > 0 && delay.status.queue.oldestMs! > 1000)
      slow.resume()
      await delay.pass(2)
      assert.deepEqual(
        slow.payloads,
        Array.from({ length: BURST }, (_, i) => String(i)),
      )
    })

  it('can be cancelled while they wait for it', async () => {
    const { slow } = await start(false, ['site/valves/+'])
    const { messages } = delay.status.queue
    const count = await delay.run(
      ({ features }) => features.connectors.cancel('later', 'site/#'),
      delay.owner,
    )
    slow.resume()
    await delay.pass(2)
    assert.deepEqual([count, slow.messages.length], [messages, BURST - messages])
  })
})
