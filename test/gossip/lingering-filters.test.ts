import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { type InterestNode, InterestWorld } from './interest-harness.ts'

const EXPIRED_MS = limits.filterLingerMs + 1500

const numbered = (count: number, pattern: string): string[] =>
  Array.from({ length: count }, (_, i) => pattern.replace('N', `${i}`))

describe('lingering filters', function () {
  this.timeout(60_000)
  let world: InterestWorld
  let a: InterestNode
  let b: InterestNode

  async function startWith(filters: readonly string[], ended = filters): Promise<void> {
    world = new InterestWorld()
    a = world.join('a', 1, filters)
    b = world.join('b', 2)
    await world.advance(1000)
    for (const filter of ended) a.unsubscribe(filter, true)
    await world.advance(1000)
  }

  const announced = (): number | undefined => b.exchange.status()[0]?.filters

  it('expire a minute after their latest session, unless they are subscribed again', async () => {
    await startWith(['again', 'stays', ...numbered(6000, 'ended/N')])
    await world.advance(30_000)
    for (const filter of ['again', 'stays']) a.subscribe(filter)
    a.unsubscribe('again', true)
    await world.advance(28_000)
    assert.equal(a.exchange.sequence, 0)
    await world.advance(3000)
    assert.deepEqual(b.seen('a'), ['again', 'stays'])
    await world.advance(31_000)
    assert.deepEqual(b.seen('a'), ['stays'])
  })

  it('include summarized wildcard filters with their summary, but not verbatim ones', async () => {
    await startWith(numbered(100, 'devices/N/#'))
    assert.deepEqual([b.index.match('devices/0/in'), b.index.match('devices/99/in')], [[], ['a']])
    await world.advance(EXPIRED_MS)
    assert.deepEqual([announced(), b.seen('a')], [0, []])
  })

  it('survive a rebuild of the Bloom filter', async () => {
    await startWith(['returns', 'ended'])
    for (const filter of numbered(3000, 'new/N')) a.subscribe(filter)
    await world.advance(1000)
    assert.equal(b.index.inner.nodes.get('a')?.table?.bits, 16)
    a.subscribe('returns')
    await world.advance(EXPIRED_MS)
    assert.deepEqual([b.index.match('returns'), b.index.match('ended')], [['a'], []])
  })

  it('survive the eviction of their summary', async () => {
    const others = Array.from({ length: limits.wildcardShapesMax - 1 }, (_, shape) =>
      numbered(70, `other/N/${'x/'.repeat(shape + 1)}#`),
    )
    await startWith([...numbered(66, 'small/N/#'), ...others.flat()], ['small/64/#', 'small/65/#'])
    for (const filter of numbered(200, 'large/N/+')) a.subscribe(filter)
    await world.advance(1000)
    assert.ok(b.seen('a')?.includes('small/64/#'))
    a.subscribe('small/64/#')
    await world.advance(EXPIRED_MS)
    assert.deepEqual([b.index.match('small/64'), b.index.match('small/65')], [['a'], []])
  })

  it('are limited by their memory, which is free again once they expire', async () => {
    const length = 60_000
    const filters = numbered(300, `N/${'x'.repeat(length)}`)
    await startWith(filters, filters.slice(1))
    assert.equal(announced(), 1 + Math.floor(limits.lingeringFilterBytesMax / (2 * length)))
    await world.advance(EXPIRED_MS)
    a.unsubscribe(filters[0]!, true)
    await world.advance(1000)
    assert.equal(announced(), 1)
  })
})
