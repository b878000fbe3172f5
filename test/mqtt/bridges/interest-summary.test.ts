import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { topicMatches } from '../../../core/topic.ts'
import { InterestSummary } from '../../../src/mqtt/bridges/interest-summary.ts'

function summaryOf(filters: readonly string[]): InterestSummary {
  const summary = new InterestSummary()
  for (const filter of filters) summary.add(filter)
  return summary
}

const numbered = (count: number, name: (i: number) => string): string[] =>
  Array.from({ length: count }, (_, i) => name(i))

describe('an interest summary (the bounded set of topic filters that is sent to a linked cluster)', () => {
  it('matches the same non-$ topics as its filters after encoding and decoding, while it is small', async () => {
    const levels = (...choices: string[]) =>
      fc.array(fc.constantFrom(...choices), { minLength: 1, maxLength: 3 })
    const filter = fc
      .tuple(levels('a', 'b', '+', ''), fc.constantFrom('', '', '/#'))
      .map(([start, end]) => start.join('/') + end)
    await fc.assert(
      fc.property(fc.array(filter), levels('a', 'b', ''), (filters, topicLevels) => {
        const topic = topicLevels.join('/')
        const decoded = InterestSummary.decode(Buffer.from(summaryOf(filters).encode()))
        assert.equal(
          decoded?.matches(topic),
          filters.some(one => topicMatches(one, topic)),
        )
      }),
    )
  })

  it('replaces its largest subtree with a # filter when the summary exceeds 1,000 filters, and keeps other filters exact', () => {
    const summary = summaryOf(['fleet/us/7/cmd', ...numbered(5000, i => `fleet/eu/${i}/cmd`)])
    assert.deepEqual(summary.filters().sort(), ['fleet/eu/#', 'fleet/us/7/cmd'])
  })

  it('keeps at most 1,000 filters and still matches all 4,000 added topics, whether nested or flat', () => {
    for (const name of [(i: number) => `t${i % 70}/d${i % 900}/${i}`, (i: number) => `device-${i}`]) {
      const topics = numbered(4000, name)
      const summary = summaryOf(topics)
      assert.ok(summary.filters().length <= 1000)
      assert.ok(topics.every(topic => summary.matches(topic)))
    }
  })

  it('shortens a long filter to a prefix followed by #', () => {
    assert.deepEqual(summaryOf([`a/b/${'x'.repeat(500)}/c`]).filters(), ['a/b/#'])
    assert.deepEqual(summaryOf(['x'.repeat(500)]).filters(), ['#'])
  })

  it('does not decode anything but an array of strings', () => {
    for (const text of ['', '{', '{}', '[1]'])
      assert.equal(InterestSummary.decode(Buffer.from(text)), undefined)
  })
})
