import assert from 'node:assert/strict'
import { CompactTopicSet } from '../../../routing/retained/topic-set.ts'
import { TopicTable } from '../../../routing/retained/topic-table.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'

describe('CompactTopicSet', () => {
  it('agrees with a Set while topics enter and leave the table, and releases the table when cleared', () => {
    const random = new SeededRandom(1)
    const table = new TopicTable(1)
    const [set, model] = [new CompactTopicSet(table), new Set<string>()]
    for (let step = 0; step < 100_000; step++) {
      const topic = `device/${random.uint32() % 12_000}/status`
      const node = table.find(topic)
      const kind = random.uint32() % 8
      if (kind < 3) table.add(topic)
      else if (kind < 6) for (const each of [set, model]) each.add(topic)
      else if (kind === 6) assert.equal(set.delete(topic), model.delete(topic))
      else if (node !== undefined) table.remove(node)
      assert.equal(set.has(topic), model.has(topic))
    }
    assert.deepEqual([...set].sort(), [...model].sort())
    assert.equal(table.removalListeners.size, 1, 'names were converted to bits')
    set.clear()
    assert.deepEqual([[...set], table.removalListeners.size], [[], 0])
  })
})
