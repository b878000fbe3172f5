import assert from 'node:assert/strict'
import type { Census, Place } from '../../../sim/age/census.ts'
import { growthOf } from '../../../sim/age/growth.ts'
import { judge } from '../../../sim/age/verdict.ts'

const twelve = <T>(value: (index: number) => T): T[] => Array.from({ length: 12 }, (_, i) => value(i))

/** Returns censuses with a single class. The cluster gains four member ids and 24 incarnations between two of them. */
function censusesWith(place: Place, name: string, bytes: (index: number) => number): Census[] {
  return twelve(i => ({
    week: 8 + 4 * i,
    members: 4,
    memberIds: 4 * (i + 1),
    incarnations: 24 * (i + 1),
    migrationMs: 20,
    heap: new Map(),
    disk: new Map(),
    etcd: new Map(),
    migration: new Map(),
    [place]: new Map([[name, { count: 1, bytes: bytes(i) }]]),
  }))
}

describe('growth in the last third', () => {
  for (const [shape, value] of Object.entries<(i: number) => number>({
    'a steady rise': i => 1000 + i,
    'a rise that begins after half of the run': i => Math.max(0, i - 6) * 10,
    'a rise under a sawtooth': i => 10 * i + 15 * (i % 3),
  }))
    it(`finds ${shape}`, () => assert.ok(growthOf(twelve(value), 2) > 0))

  for (const [shape, value] of Object.entries<(i: number) => number>({
    'a constant': () => 7,
    'a cache that is full after two thirds': i => 100 * Math.min(i, 8),
    'a single step': i => (i < 10 ? 100 : 200),
    'a rise below the resolution': i => i / 2,
  }))
    it(`ignores ${shape}`, () => assert.equal(growthOf(twelve(value), 2), 0))

  it('ignores a sawtooth of any phase whose period is up to half of the run', () => {
    for (let period = 2; period <= 6; period++)
      for (let phase = 0; phase < period; phase++)
        assert.equal(
          growthOf(
            twelve(i => 100 * ((i + phase) % period)),
            2,
          ),
          0,
          `period ${period}, phase ${phase}`,
        )
  })
})

describe('the verdict on an aged cluster', () => {
  it('names a growing key prefix and its figure', () => {
    const { figures, growingClasses, isBounded } = judge(censusesWith('disk', 'novel/', i => 1000 * i))
    assert.deepEqual(
      figures.filter(({ growth }) => growth > 0).map(({ name }) => name),
      ['bytes on disk'],
    )
    assert.deepEqual(
      growingClasses.map(({ place, name }) => `${place} ${name}`),
      ['disk novel/'],
    )
    assert.equal(isBounded, false)
  })

  it('fails if migrations keep getting slower', () => {
    const censuses = censusesWith('heap', 'steady', () => 1000)
    assert.equal(judge(censuses).isBounded, true)
    assert.equal(
      judge(censuses.map((census, i) => ({ ...census, migrationMs: 20 + 4 * i }))).isBounded,
      false,
    )
  })

  it('lets fence records grow within their allowance, and no faster', () => {
    assert.equal(judge(censusesWith('etcd', 'former/', i => 4 * 200 * i)).isBounded, true)
    const { allowed, isBounded } = judge(censusesWith('etcd', 'former/', i => 4 * 400 * i))
    assert.deepEqual(
      allowed.filter(({ isExceeded }) => isExceeded).map(({ name }) => name),
      ['fence records'],
    )
    assert.equal(isBounded, false)
  })
})
