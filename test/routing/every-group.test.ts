import assert from 'node:assert/strict'
import { everyGroup, everyGroupBut, includedIn, isEveryGroup } from '../../routing/index/every-group.ts'

describe('the forward target that stands for every shared-subscription group', () => {
  it('excludes exactly the listed groups, even if their names or filters contain control characters', () => {
    const named = [
      { group: 'g', filter: 't/+' },
      { group: 'g\nh', filter: '\u0001' },
    ]
    const target = everyGroupBut(named)
    assert.ok(isEveryGroup(target))
    const others = [
      { group: 'g', filter: 't' },
      { group: 'h', filter: 't/+' },
    ]
    assert.deepEqual(includedIn(target, [...named, ...others]), others)
    assert.deepEqual(includedIn(everyGroup, named), named)
  })

  it('excludes nothing when the list of exclusions exceeds 65,535 bytes', () => {
    const many = Array.from({ length: 10 }, (_, i) => ({ group: `${i}`, filter: 'x'.repeat(7000) }))
    assert.deepEqual(everyGroupBut(many), everyGroup)
    assert.notDeepEqual(everyGroupBut(many.slice(1)), everyGroup)
  })
})
