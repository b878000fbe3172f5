import assert from 'node:assert/strict'
import { TopicTable } from '../../../src/mqtt/wire/topic-table.ts'

function lookUp(table: TopicTable, topic: string | Buffer): unknown[] {
  const bytes = Buffer.concat([Buffer.from('..'), Buffer.from(topic), Buffer.from('..')])
  const found = table.get(bytes, 2, bytes.length - 2)
  return found === undefined ? [] : [found, table.fault]
}

describe('TopicTable (a fixed-size cache of decoded topic names)', () => {
  it('returns the right topic when there are more topics than slots', () => {
    const table = new TopicTable(8)
    for (let i = 0; i < 60_000; i++) {
      const topic = `site/${(i >> 1) % 20_000}/é`
      assert.equal(lookUp(table, topic)[0], topic)
    }
  })

  it('returns the right topic after its key space has been reused', () => {
    const table = new TopicTable(8)
    for (let i = 0; i < 90_000; i++) {
      const topic = String(Math.floor(i / 3) % 12_000).padEnd(255, '-')
      assert.equal(lookUp(table, topic)[0], topic)
    }
  })

  it('reports the fault of an invalid topic every time, and none for a cached topic after it', () => {
    const table = new TopicTable(2)
    for (let round = 0; round < 3; round++) {
      assert.deepEqual(lookUp(table, 'a/+'), ['a/+', 'misuses a wildcard'])
      assert.deepEqual(lookUp(table, 'a/b'), ['a/b', undefined])
      assert.deepEqual(lookUp(table, 'a/b/c'), ['a/b/c', 'has too many levels'])
      assert.deepEqual(lookUp(table, ''), ['', 'is empty'])
      assert.deepEqual(lookUp(table, 'é'), ['é', undefined])
      assert.deepEqual(lookUp(table, Buffer.from('é', 'latin1')), [])
    }
  })
})
