import assert from 'node:assert/strict'
import { topicFilterFault, topicNameFault } from '../../core/topic.ts'

describe('The length of a topic name or filter', () => {
  it('is limited to 65,535 bytes of UTF-8', () => {
    const longest = '€'.repeat(21_845)
    for (const faultOf of [topicNameFault, topicFilterFault]) {
      assert.equal(faultOf(longest, 1), undefined)
      assert.equal(faultOf(`${longest}a`, 1), 'is too long')
    }
  })
})
