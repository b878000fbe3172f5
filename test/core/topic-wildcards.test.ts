import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { topicFilterFault } from '../../core/topic.ts'

describe('A wildcard in a topic filter', () => {
  it('[MQTT-4.7.1-1] [MQTT-4.7.1-2] fills its level, and # is the last level', async () => {
    const filters = fc.string({ unit: fc.constantFrom('a', '/', '/', '+', '#'), minLength: 1, maxLength: 6 })
    const check = (filter: string): void => {
      const isValid = filter
        .split('/')
        .every((level, i, levels) => /^(a*|\+)$/.test(level) || (level === '#' && i === levels.length - 1))
      assert.equal(topicFilterFault(filter, Infinity), isValid ? undefined : 'misuses a wildcard')
    }
    await fc.assert(fc.property(filters, check), { numRuns: 5000 })
  })
})
