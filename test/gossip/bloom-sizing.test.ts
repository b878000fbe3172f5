import assert from 'node:assert/strict'
import { bloomBitsFor, falsePositiveRate, WASTED_FORWARDS_MAX } from '../../gossip/bloom-sizing.ts'
import { LocalInterest } from '../../gossip/local-interest.ts'
import { HashedRemoteIndex } from '../../routing/index/remote-index.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { InterestWorld } from './interest-harness.ts'

const numbered = (count: number, pattern: string): string[] =>
  Array.from({ length: count }, (_, i) => pattern.replace('N', `${i}`))

/** These nearly fill 2^15 positions in a small cluster. */
const FILTERS = numbered(2150, 'site/N')

function interestOf(
  filters: readonly string[],
  clock: VirtualClock,
  onNewGeneration = (): void => {},
): LocalInterest {
  const local = { filters: () => [...filters] }
  const components = {
    local,
    clock,
    onNewGeneration,
    appliedByAll: () => Infinity,
    publish: () => {},
    batchIntervalMs: () => 20,
  }
  const interest = new LocalInterest(components, 'test')
  for (const filter of filters) interest.change(filter, true)
  return interest
}

/** Starts as a broker does, which learns the number of peers after the first load. */
async function started(filters: readonly string[], peers: number): Promise<LocalInterest> {
  const clock = new VirtualClock()
  const interest = interestOf(filters, clock)
  await Promise.all([interest.load(), clock.advance(10)])
  await Promise.all([interest.load(peers), clock.advance(10)])
  interest.start('a', 1)
  return interest
}

describe('the size of a Bloom filter', function () {
  this.timeout(60_000)

  it('is the smallest that wastes at most 4 % with 100 million filters on 20 machines of 2 to 16 workers', () => {
    for (let members = 40; members <= 320; members += 20) {
      const [count, lookups] = [100e6 / members, 2 * (members - 1)]
      const bits = bloomBitsFor(count, lookups)
      assert.ok(lookups * falsePositiveRate(count, bits) <= 0.04, `${members} members`)
      assert.ok(lookups * falsePositiveRate(count, bits - 1) > 0.04, `${members} members`)
    }
  })

  for (const members of [100, 320])
    it(`keeps the measured waste of ${members} members with device wildcards within the limit`, async () => {
      // Dividing by a power of two keeps the load of the full-size Bloom filter.
      const clients = Math.round(10e6 / members / 32)
      const filters = [...numbered(9 * clients, 'site/N'), ...numbered(clients, 'devices/N/#')]
      const pull = { generation: 0, patternCount: 0, patternChecksum: 0, checksums: new Uint32Array(0) }
      const { summary, segments, patterns = [] } = (await started(filters, members - 1)).repairFor(pull)
      const index = new HashedRemoteIndex('test')
      const node = index.node('a')
      node.begin(summary.bits)
      for (const segment of segments) node.writeSegment(segment.index, segment.words)
      for (const pattern of patterns) node.setPattern(pattern.group, pattern.filter, 1)
      node.setKnown(true)
      const messages = 2000
      let wasted = 0
      for (let i = 0; i < messages * (members - 1); i++) wasted += index.match(`devices/x${i}/in`).length
      assert.ok(wasted / messages <= WASTED_FORWARDS_MAX, `${wasted} in ${messages}`)
    })

  it('allows for wildcard summaries that can match the same topic, but not for disjoint ones', async () => {
    const bitsWith = async (second: string): Promise<number> =>
      (await started([...numbered(1130, 'a/N/#'), ...numbered(1130, second)], 15)).summary().bits
    assert.deepEqual([await bitsWith('b/N/+'), await bitsWith('a/N/+')], [15, 16])
  })

  it('follows a growing cluster a few members at a time, and stays when members leave and return', async () => {
    const clock = new VirtualClock()
    let rebuilds = 0
    const members = numbered(100, 'node-N').map(nodeId => {
      const interest = interestOf(FILTERS, clock, () => rebuilds++)
      interest.start(nodeId, 1)
      return interest
    })
    for (const peers of [99, 2, 99]) {
      for (const member of members) member.setPeerCount(peers)
      for (let second = 0; second < 100; second++) {
        const before = rebuilds
        await clock.advance(1000)
        assert.ok(rebuilds - before <= 6)
      }
      for (const member of members) member.changePattern('group', 'jobs', peers)
      await clock.advance(100)
      assert.equal(rebuilds, 100)
    }
    assert.ok(members.every(member => member.summary().bits === 16))
  })

  it('grows when members join while subscriptions change, and peers keep every route', async () => {
    const world = new InterestWorld()
    const wildcards = ['a/N/#', 'a/N/+', 'a/N/+/#', 'a/N/x/#', '+/N/x'].flatMap(shape => numbered(70, shape))
    const a = world.join('a', 1, [...FILTERS.slice(40), ...wildcards])
    const b = world.join('b', 2)
    await world.advance(5000)
    const bits = (): number | undefined => b.index.inner.nodes.get('a')?.table?.bits
    assert.equal(bits(), 15)
    for (let i = 3; i <= 9; i++) world.join(`node-${i}`, i)
    for (let i = 40; i < 940; i++) {
      a.unsubscribe(`site/${i}`)
      a.subscribe(`new/${i}`)
      await world.advance(10)
    }
    await world.advance(1000)
    assert.equal(bits(), 16)
    for (const filter of a.filters) assert.deepEqual(b.index.match(filter.replace(/[+#]/g, 'x')), ['a'])
  })
})
