import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { filterOfShape, shapeOf, shapeOfSummary, summaryGroup } from '../../core/filter-shape.ts'
import { isPartitionRoute, shareOfRoute } from '../../core/queues/queue-partitions.ts'
import { topicMatches } from '../../core/topic.ts'
import { filters, topics } from '../support/topic-arbitraries.ts'

describe('filter shapes', () => {
  it('write each literal level as L and keep the wildcards', () => {
    assert.deepEqual(['devices/7/#', '+/a//+', '#', '/'].map(shapeOf), ['LL#', '+LL+', '#', 'LL'])
  })

  it('combine with a topic to reproduce the original filter if and only if that filter matches the topic', async () => {
    await fc.assert(
      fc.property(filters, topics, (filter, topic) => {
        assert.equal(filterOfShape(shapeOf(filter), topic) === filter, topicMatches(filter, topic))
      }),
      { seed: 1, numRuns: 20_000 },
    )
  })

  it('are announced under a shared-subscription group name that release 0.1.0 reads as the only partition of a queue', () => {
    const group = summaryGroup('LL#')
    assert.equal(shapeOfSummary(group), 'LL#')
    assert.ok(isPartitionRoute(group))
    assert.deepEqual(shareOfRoute(group), { index: 0, count: 1, isOrdered: false })
  })
})
