import assert from 'node:assert/strict'
import { renderRoutes } from '../../cli/views/routes-view.ts'

describe('the output of grapevine routes', () => {
  it('distinguishes the filter of a queue partition from a shared subscription', () => {
    const list = ['g', '#q#0 0 2 0'].map(group => ({ nodeId: 'a', group, filter: 'a/#', members: 1 }))
    const text = renderRoutes({ nodeId: 'a', nodes: [], patterns: { total: 2, offset: 0, list } })
    assert.match(text, /^a +1 +\$share\/g\/a\/#$/m)
    assert.match(text, /^a +a\/# \(queue partition q#0\)$/m)
  })
})
