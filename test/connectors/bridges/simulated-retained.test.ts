import assert from 'node:assert/strict'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { Regions, type Client, type Region } from '../../mqtt/bridges/regions.ts'

const RETAIN = { retain: true }
const RETAIN_QOS_0 = { retain: true, qos: 0 } as const
const VERSIONS = { 'MQTT 5': {}, 'MQTT 3.1.1': { protocolVersion: '3.1.1', bridgeFlag: true } }

describe('retained values of a bridge in a simulated cluster', () => {
  let regions: Regions
  let plant: Region
  let cloud: Region
  let here: Client
  let there: Client

  async function start(topic: object, options: object = {}): Promise<void> {
    regions = new Regions()
    plant = await regions.add('plant')
    cloud = await regions.add('cloud')
    ;[here, there] = [await plant.client('fleet/#'), await cloud.client('fleet/#')]
    const topics = [{ filter: 'fleet/#', direction: 'both', ...topic }]
    await plant.apply({ name: 'up', type: 'mqtt', urls: cloud.urls, topics, ...options })
    await regions.pass(3)
  }

  async function reconnect(restoreLink: () => void): Promise<void> {
    await regions.pass(1)
    restoreLink()
    await regions.until(() => plant.statuses[0]?.state === 'connected')
    await regions.pass(8)
  }

  function assertRetained(...expected: string[]): void {
    assert.deepEqual([plant.retained(), cloud.retained()], [[expected], [expected]])
  }

  for (const [version, protocol] of Object.entries(VERSIONS))
    for (const [session, options] of Object.entries({ persistent: {}, clean: { sessionExpiryInterval: 0 } }))
      it(`converge on each side's change after an outage, with ${version} and a ${session} session`, async () => {
        await start({}, { ...protocol, ...options })
        for (const name of ['local', 'remote', 'deleted']) {
          here.publish(`fleet/${name}-1`, 'old', RETAIN)
          there.publish(`fleet/${name}-2`, 'old', RETAIN)
        }
        await regions.pass(1)
        const restoreLink = regions.cut(cloud)
        here.messages.length = there.messages.length = 0
        for (const number of [1, 2]) {
          here.publish(`fleet/local-${number}`, 'new', RETAIN)
          here.publish(`fleet/deleted-${number}`, '', RETAIN)
          there.publish(`fleet/remote-${number}`, 'new', RETAIN_QOS_0)
        }
        await reconnect(restoreLink)
        assertRetained(...['local-1', 'local-2', 'remote-1', 'remote-2'].map(name => `fleet/${name}=new`))
        assert.deepEqual(
          [...here.received, ...there.received].filter(text => text.endsWith('=old')),
          [],
        )
      })

  it('converge on the local value if both sides changed it, and subscribers get both', async () => {
    await start({})
    const restoreLink = regions.cut(cloud)
    here.publish('fleet/a', 'local', RETAIN)
    there.publish('fleet/a', 'remote', RETAIN)
    await reconnect(restoreLink)
    assertRetained('fleet/a=local')
    for (const { received } of [here, there])
      assert.deepEqual(new Set(received), new Set(['fleet/a=local', 'fleet/a=remote']))
  })

  for (const qos of [0, 1])
    it(`converge if two changes cross in transit at QoS ${qos}`, async () => {
      await start({ qos })
      here.publish('fleet/a', 'local', RETAIN)
      there.publish('fleet/a', 'remote', RETAIN)
      await regions.pass(3)
      assertRetained('fleet/a=remote')
    })

  it('include a change and a deletion that were written at QoS 0 into a dead connection', async () => {
    await start({ qos: 0 })
    for (const topic of ['fleet/a', 'fleet/b']) there.publish(topic, 'old', RETAIN)
    await regions.pass(1)
    const heal = regions.partition(plant, cloud)
    here.publish('fleet/a', 'new', RETAIN)
    here.publish('fleet/b', '', RETAIN)
    await regions.pass(1)
    assert.equal(plant.statuses[0]?.queue.messages, 0)
    const restoreLink = regions.cut(cloud)
    heal()
    await reconnect(restoreLink)
    assertRetained('fleet/a=new')
  })

  it('do not include a value that was being sent again when the connection ended, if the remote one has changed since', async () => {
    await start({})
    here.publish('fleet/a', 'old', RETAIN)
    await regions.pass(1)
    regions.cut(cloud)()
    regions.traffic = ''
    for (let i = 0; i < 500 && !regions.traffic.includes('fleet/a'); i++) await regions.pass(0.02)
    assert.match(regions.traffic, /fleet\/a/)
    const restoreLink = regions.cut(cloud)
    there.publish('fleet/a', 'new', RETAIN_QOS_0)
    await reconnect(restoreLink)
    assertRetained('fleet/a=new')
  })

  it('include a change that expired from the backlog', async () => {
    await start({}, { maxAgeMs: 1000 })
    there.publish('fleet/a', 'old', RETAIN)
    await regions.pass(1)
    const restoreLink = regions.cut(cloud)
    here.publish('fleet/a', 'new', RETAIN)
    await regions.until(() => plant.statuses[0]?.queue.expired === 1)
    await reconnect(restoreLink)
    assertRetained('fleet/a=new')
  })

  it('converge after the local node has crashed with a backlog', async () => {
    await start({})
    for (const topic of ['fleet/a', 'fleet/b', 'fleet/c']) here.publish(topic, 'old', RETAIN)
    await regions.pass(1)
    const restoreLink = regions.cut(cloud)
    here.publish('fleet/a', 'new', RETAIN)
    there.publish('fleet/b', 'new', RETAIN_QOS_0)
    there.publish('fleet/c', '', RETAIN)
    await regions.pass(1)
    const { owner } = plant.roles
    owner.crash('test')
    await regions.until(() => owner.isReady)
    await reconnect(restoreLink)
    // A node that starts from its retained checkpoint reads a payload when it is first needed.
    await regions.until(() => !plant.retained().join().includes('is not cached'))
    assertRetained('fleet/a=new', 'fleet/b=new')
  })

  for (const direction of ['in', 'both'])
    it(`include a remote deletion that the session did not queue, for the direction ${direction}`, async () => {
      await start({ direction, qos: 0 })
      for (const topic of ['fleet/a', 'fleet/b']) there.publish(topic, 1, RETAIN)
      await regions.pass(1)
      const restoreLink = regions.cut(cloud)
      await regions.pass(1)
      there.publish('fleet/a', '', RETAIN_QOS_0)
      await reconnect(restoreLink)
      assertRetained('fleet/b=1')
      assert.deepEqual(here.received, ['fleet/a=1', 'fleet/b=1', 'fleet/a='])
    })

  it('are not delivered again after a reconnect, unlike live messages with the same payload', async () => {
    await start({ direction: 'in' })
    for (const topic of ['fleet/quiet', 'fleet/busy']) there.publish(topic, 'a', RETAIN)
    await regions.pass(1)
    const restoreLink = regions.cut(cloud)
    here.messages.length = 0
    for (const payload of ['a', 'b']) there.publish('fleet/busy', payload, RETAIN)
    await reconnect(restoreLink)
    assert.deepEqual([...new Set(here.received)], ['fleet/busy=a', 'fleet/busy=b'])
  })

  it('wait on the remote broker while the disk of this node is nearly full', async () => {
    await start({ direction: 'in' })
    there.publish('fleet/a', 1, RETAIN)
    await regions.pass(1)
    const { limits } = plant.brokers[0]?.mqtt.retained ?? assert.fail('no node runs')
    limits.exceedsCapacity = () => true
    there.publish('fleet/b', 2, RETAIN)
    await regions.pass(2)
    assert.deepEqual(here.received, ['fleet/a=1'])
    limits.exceedsCapacity = () => false
    await regions.pass(30)
    assertRetained('fleet/a=1', 'fleet/b=2')
  })

  it('reach an empty second broker, and are not replaced by older ones on the return to the first', async () => {
    await start({}, VERSIONS['MQTT 3.1.1'])
    const backup = await regions.add('backup')
    await plant.apply({
      name: 'up',
      type: 'mqtt',
      urls: [...cloud.urls, ...backup.urls],
      preferFirstUrl: true,
      topics: [{ filter: 'fleet/#', direction: 'both' }],
      ...VERSIONS['MQTT 3.1.1'],
    })
    for (const topic of ['fleet/a', 'fleet/b']) there.publish(topic, 'old', RETAIN)
    await regions.pass(3)
    const restoreLink = regions.cut(cloud)
    await regions.pass(5)
    here.publish('fleet/a', 'new', RETAIN)
    await regions.pass(1)
    assert.deepEqual(backup.retained(), [['fleet/a=new', 'fleet/b=old']])
    await reconnect(restoreLink)
    assertRetained('fleet/a=new', 'fleet/b=old')
  })

  it('are not sent again after the remote broker has disconnected for one of them', async () => {
    await start({ direction: 'out', remotePrefix: 'a/b/' }, { protocolVersion: '3.1.1' })
    here.publish(`fleet${'/x'.repeat(127)}`, 'too many levels with the prefix', RETAIN)
    here.publish('fleet/ok', 1, RETAIN)
    await regions.until(() => plant.statuses[0]?.queue.refused === 1)
    await regions.pass(15)
    const failures = plant.statuses[0]?.failures
    await regions.pass(30)
    assert.deepEqual([plant.statuses[0]?.failures, plant.statuses[0]?.queue.messages], [failures, 0])
  })

  for (const seed of Array(Number(process.env['SEEDS'] ?? 4)).keys())
    it(`converge after random changes and outages (seed ${seed})`, async () => {
      const random = new SeededRandom(seed)
      const pick = (count: number): number => random.uint32() % count
      await start(
        { qos: pick(2) },
        { ...Object.values(VERSIONS)[pick(2)], sessionExpiryInterval: pick(2) * 600 },
      )
      const expected = new Map<string, number>()
      let restoreLink: (() => void) | undefined
      for (let step = 1; step <= 80; step++) {
        const side = pick(2)
        const topic = pick(2) === 0 ? `fleet/shared-${pick(2)}` : `fleet/own-${side}-${pick(2)}`
        const payload = topic.includes('shared') && pick(4) === 0 ? '' : step
        ;(side === 0 ? here : there).publish(topic, payload, { retain: true, qos: pick(2) === 0 ? 0 : 1 })
        if (topic.includes('own')) expected.set(topic, step)
        if (pick(8) === 0) {
          restoreLink?.()
          restoreLink = restoreLink === undefined ? regions.cut(cloud) : undefined
        }
        await regions.pass([0.01, 0.06, 0.3][pick(3)] as number)
      }
      await reconnect(restoreLink ?? (() => undefined))
      assert.deepEqual(plant.retained(), cloud.retained())
      assert.deepEqual(
        plant.retained()[0]?.filter(text => text.includes('own')),
        [...expected].map(([topic, step]) => `${topic}=${step}`).sort(),
      )
    })
})
