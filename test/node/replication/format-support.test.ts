import assert from 'node:assert/strict'
import { FormatSupport } from '../../../src/node/replication/format-support.ts'

describe('FormatSupport', () => {
  it('waits until a node of an older release is upgraded or retired, even while it is offline', () => {
    const support = new FormatSupport('sharedProperties')
    const update = (levels: Record<string, number>, retired: string[] = []): boolean =>
      support.update(
        Object.entries(levels).map(([nodeId, protocolLevel]) => ({ nodeId, protocolLevel })),
        { known: new Set(), retired: new Set(retired) },
      )
    assert.deepEqual(
      [update({ a: 4 }), update({ a: 4, b: 3, c: 3 }), update({ a: 4, b: 4 }), update({ a: 4 }, ['c'])],
      [true, false, false, true],
    )
  })
})
