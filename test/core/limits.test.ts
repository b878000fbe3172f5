import assert from 'node:assert/strict'
import { BLOOM_BITS_MAX } from '../../core/interest-hash.ts'
import { limits } from '../../core/limits.ts'

/** The target workload: 20 machines with 4 workers each. A worker is one member, with 125,000 sessions of ten subscriptions. */
const MEMBERS = 80
const SESSIONS_PER_MEMBER = 125_000
const FILTERS_PER_MEMBER = 10 * SESSIONS_PER_MEMBER

const required: Partial<Record<keyof typeof limits, number>> = {
  clusterNodesMax: MEMBERS,
  offlineNodesMax: MEMBERS,
  // A rolling restart gives every member a second incarnation.
  seenIncarnationsMax: 2 * MEMBERS,
  watermarksMax: 2 * MEMBERS,
  gapsMax: 2 * MEMBERS,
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
    it(`${name} is large enough for 80 members with 125,000 sessions each`, () => {
      assert.ok(limits[name as keyof typeof limits] >= minimum)
    })
  }

  it('gapsMax fits the one-byte count of the migration wire format', () => {
    assert.ok(limits.gapsMax <= 255)
  })
})
