import assert from 'node:assert/strict'
import { announcedMembers, filterOfOffline, offlineFilter } from '../../core/shared-members.ts'
import { topicNameFault } from '../../core/topic.ts'

describe('announcements of shared subscription members', () => {
  it('give the exact member count up to 16, and round larger counts down by at most an eighth', () => {
    const values = new Set<number>()
    for (let count = 0; count <= 1_000_000; count++) {
      const announced = announcedMembers(count)
      assert.ok(announced <= count && announced > count * (7 / 8) - 1)
      if (count <= 16) assert.equal(announced, count)
      values.add(announced)
    }
    assert.ok(values.size < 160, String(values.size))
  })

  it('use an unmatchable filter for a group whose members are all offline', () => {
    assert.notEqual(topicNameFault(offlineFilter('t/1'), 128), undefined)
    assert.equal(filterOfOffline(offlineFilter('+/#')), '+/#')
    assert.equal(filterOfOffline('+/#'), undefined)
  })
})
