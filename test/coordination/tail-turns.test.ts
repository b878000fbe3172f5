import assert from 'node:assert/strict'
import { TailTurns } from '../../coordination/transfer/tail-turns.ts'

describe('TailTurns (a turn permits sending the remaining messages of one migrated session to a node)', () => {
  const told: string[] = []
  const tail = (name: string) => ({ onTurn: () => void told.push(name) })
  let turns: TailTurns

  beforeEach(() => {
    told.length = 0
    turns = new TailTurns()
  })

  /** Takes every free turn for sending migration tails to `nodeId`, and returns the holders. */
  function fill(nodeId: string): ReturnType<typeof tail>[] {
    const going = []
    let next = tail('going')
    for (; turns.take(nodeId, next); next = tail('going')) {
      going.push(next)
      assert.ok(going.length < 10, 'it is not bounded')
    }
    turns.release(nodeId, next)
    return going
  }

  it('gives a released turn to the migration tail that has waited longest', () => {
    const [first, second] = fill('b')
    assert.ok(first !== undefined && second !== undefined)
    const early = tail('early')
    assert.equal(turns.take('b', early), false)
    assert.equal(turns.take('b', tail('late')), false)
    turns.release('b', first)
    assert.deepEqual(told, ['early'])
    assert.equal(turns.take('b', early), true) // `early` already holds a turn
    assert.equal(turns.take('b', first), false) // `first` queues again, behind `late`
    turns.release('b', second)
    assert.deepEqual(told, ['early', 'late'])
  })

  it('limits concurrent migration tails separately for each destination node', () => {
    fill('b')
    assert.equal(turns.take('c', tail('other')), true)
  })

  it('skips a migration tail that has stopped waiting for a turn', () => {
    const [first] = fill('b')
    assert.ok(first !== undefined)
    const impatient = tail('impatient')
    turns.take('b', impatient)
    turns.take('b', tail('patient'))
    turns.release('b', impatient)
    turns.release('b', first)
    turns.release('b', first) // returning a turn twice has no effect
    assert.deepEqual(told, ['patient'])
  })

  it('makes all turns available again once they are returned', () => {
    const going = fill('b')
    for (const one of going) turns.release('b', one)
    assert.equal(fill('b').length, going.length)
  })
})
