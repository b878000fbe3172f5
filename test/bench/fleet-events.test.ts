import assert from 'node:assert/strict'
import { parseFleetEvents } from '../../bench/fleet/fleet-events.ts'

describe('the --events of grapevine bench fleet', () => {
  it('keeps the given order, with repetitions', () => {
    assert.deepEqual(parseFleetEvents('crash,to-etcd,crash,death'), ['crash', 'to-etcd', 'crash', 'death'])
  })

  for (const [what, list, message] of [
    ['an unknown event', 'restart,reboot', /list of restart, crash, death, to-etcd, to-gossip/],
    ['an event after the permanent loss', 'death,restart', /death must come last/],
    ['more outages than there are groups of sessions', Array(26).fill('crash').join(), /at most 25/],
  ] as const)
    it(`refuses ${what}`, () => {
      const parsed = parseFleetEvents(list)
      assert.ok('mistake' in parsed)
      assert.match(parsed.mistake, message)
    })
})
