import assert from 'node:assert/strict'
import { verdictOf } from '../../bench/age/age-report.ts'
import { FIGURES, type Sample } from '../../bench/age/figures.ts'
import { MessageLedger } from '../../bench/age/message-ledger.ts'

const HOUR = 3600

/** An hour in which every figure is constant, except the heap. */
function runWith(heapAt: (seconds: number) => number | undefined) {
  const samples = Array.from({ length: 180 }, (_, i): Sample => {
    const seconds = 20 * (i + 1)
    return { ...Object.fromEntries(FIGURES.map(({ key }) => [key, 50])), seconds, heapMib: heapAt(seconds) }
  })
  return { samples, problems: [], isComplete: true }
}

const failuresWith = (heapAt: Parameters<typeof runWith>[0]) => verdictOf(runWith(heapAt)).failures
const GROWING = ['heap, steady node: still growing']

describe('the verdict of grapevine bench age', () => {
  it('passes a figure that grows only in the first third, or by less than a tenth', () => {
    assert.equal(verdictOf(runWith(seconds => Math.min(seconds, HOUR / 3))).isPassed, true)
    assert.deepEqual(
      failuresWith(seconds => (seconds > (2 * HOUR) / 3 ? 109 : 100)),
      [],
    )
  })

  it('does not take steady growth for noise', () => {
    const { failures, growth } = verdictOf(runWith(seconds => 100 + (40 * seconds) / HOUR))
    assert.deepEqual(failures, GROWING)
    assert.ok((growth.heapMib?.noise ?? Infinity) < 0.001)
  })

  it('sees a leak through a sawtooth and through outliers', () => {
    const disturbed = (seconds: number): number => (seconds % 300) / 5 + (seconds % 700 === 0 ? 5000 : 0)
    assert.deepEqual(failuresWith(disturbed), [])
    assert.deepEqual(
      failuresWith(seconds => disturbed(seconds) + seconds / 100),
      GROWING,
    )
  })

  it('allows for a figure that scatters from block to block', () => {
    const levels = [100, 100, 100, 100, 60, 140, 70, 130, 150, 70, 160, 80]
    const { failures, growth } = verdictOf(runWith(seconds => levels[Math.ceil(seconds / 300) - 1]))
    assert.deepEqual([failures, growth.heapMib?.second, growth.heapMib?.last], [[], 100, 115])
  })

  it('fails a run that lacks samples, is incomplete, or had a problem', () => {
    assert.deepEqual(
      failuresWith(seconds => (seconds > HOUR / 2 ? undefined : 100)),
      ['heap, steady node: too few samples'],
    )
    const stable = runWith(() => 100)
    assert.equal(verdictOf({ ...stable, isComplete: false }).isPassed, false)
    assert.deepEqual(verdictOf({ ...stable, problems: ['a message was lost'] }).failures, [
      'a message was lost',
    ])
  })
})

describe('the message ledger of grapevine bench age', () => {
  it('misses only acknowledged messages that have not arrived, and counts repeats only if they are forbidden', async () => {
    const ledger = new MessageLedger()
    const sent: string[] = []
    const acknowledge = (payload: string): Promise<void> => Promise.resolve(void sent.push(payload))
    await ledger.send('arrives first', payload => Promise.resolve(ledger.receive(payload, true)))
    await ledger.send('arrives later', acknowledge)
    await ledger.send('lost', acknowledge)
    void ledger.send('unacknowledged', () => new Promise(() => {}))
    for (const isExactlyOnce of [true, false, true]) ledger.receive(sent[0] ?? '', isExactlyOnce)
    assert.deepEqual([ledger.missing, ledger.acknowledged, ledger.duplicates], [[sent[1]], 3, 1])
  })
})
