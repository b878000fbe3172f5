import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { BLOOM_BITS_MAX } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'

/** The target workload: 20 machines with 4 workers each. A worker is one member, with 125,000 sessions of ten subscriptions. */
const SESSIONS_PER_MEMBER = 125_000
const FILTERS_PER_MEMBER = 10 * SESSIONS_PER_MEMBER

const required: Partial<Record<keyof typeof limits, number>> = {
  membersMax: 320,
  // Each member may have a promoted replica.
  clusterNodesMax: 2 * limits.membersMax,
  offlineNodesMax: 2 * limits.membersMax,
  // A rolling restart gives every member a further incarnation.
  seenIncarnationsMax: 3 * limits.membersMax,
  watermarksMax: 3 * limits.membersMax,
  gapsMax: 3 * limits.membersMax,
  // Every session of a member may reconnect, subscribe or expire at the same moment.
  claimsWaitingMax: SESSIONS_PER_MEMBER,
  barrierWaitsMax: SESSIONS_PER_MEMBER,
  releasesWaitingMax: SESSIONS_PER_MEMBER,
  interestPatternsMax: FILTERS_PER_MEMBER,
  offlineInterestBytesMax: 2 ** BLOOM_BITS_MAX / 8,
  interestBytesBurstMax: 2 ** BLOOM_BITS_MAX / 8,
}

describe('limits', () => {
  for (const [name, minimum] of Object.entries(required)) {
    it(`${name} is large enough for the largest cluster and the target workload`, () => {
      assert.ok(limits[name as keyof typeof limits] >= minimum)
    })
  }

  it('LIMITS.md states the supported members and incarnations', () => {
    const page = readFileSync(new URL('../../docs/reference/LIMITS.md', import.meta.url), 'utf8')
    assert.ok(page.includes(`| ${limits.membersMax}, plus their promoted replicas`))
    assert.ok(page.includes(`the ${limits.watermarksMax.toLocaleString('en-US')} most recently active`))
  })

  it('gapsMax fits the two-byte count of the migration wire format', () => {
    assert.ok(limits.gapsMax <= 65_535)
  })
})
