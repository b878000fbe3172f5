import assert from 'node:assert/strict'
import { TcpStream, type TcpNetwork } from '../../../sim/convergence/tcp-stream.ts'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'

const tenMsOneWay = { mayDrop: () => true, travelMs: () => 10, roundTripMs: () => 20 }

/** Returns the delivery time of each write. `dropped` lists the sender's lost packets, counted from 1. */
async function deliveryTimes(writesAtMs: number[], dropped: number[], bytes = 100): Promise<number[]> {
  const clock = new VirtualClock()
  let packets = 0
  const network: TcpNetwork = { ...tenMsOneWay, drops: from => from === 'a' && dropped.includes(++packets) }
  const stream = new TcpStream(clock, network, 'a', 'b')
  const times: number[] = []
  for (const atMs of writesAtMs)
    clock.schedule(atMs, () => stream.write(bytes, 0, () => times.push(Math.round(clock.now()))))
  await clock.advance(10_000)
  return times
}

describe('TcpStream', () => {
  it('retransmits a single lost segment after a round trip plus 200 ms', async () => {
    assert.deepEqual(await deliveryTimes([0], []), [10])
    assert.deepEqual(await deliveryTimes([0], [1]), [230])
  })

  it('holds later data behind a lost segment, and retransmits once that data is acknowledged', async () => {
    assert.deepEqual(await deliveryTimes([0, 50], [1]), [80, 80])
  })

  it('probes after two round trips if several segments are lost', async () => {
    assert.deepEqual(await deliveryTimes([0, 5], [1, 2]), [77, 77])
  })

  it('doubles the timeout while retransmissions are lost, and sends no new data meanwhile', async () => {
    assert.deepEqual(await deliveryTimes([0], [1, 2, 3]), [890])
    assert.deepEqual(await deliveryTimes([0, 500], [1, 2, 3]), [890, 950])
  })

  it('coalesces simultaneous small writes, and splits a large one', async () => {
    assert.deepEqual(await deliveryTimes([0, 0], [1]), [230, 230])
    assert.deepEqual(await deliveryTimes([0], [2], 4000), [30])
  })

  it('delivers every write once and in order, in both directions, at 30% loss', async () => {
    const clock = new VirtualClock()
    const random = new SeededRandom(1)
    const network = {
      ...tenMsOneWay,
      travelMs: () => 20 * random.fraction(),
      drops: () => random.fraction() < 0.3,
    }
    const forward = new TcpStream(clock, network, 'a', 'b')
    const sent = Array.from({ length: 500 }, (_, index) => index)
    const received = [forward, forward.reverse].map(stream => {
      const numbers: number[] = []
      for (const number of sent)
        clock.schedule(7 * number, () => stream.write(random.uint32() % 3000, 0, () => numbers.push(number)))
      return numbers
    })
    await clock.advance(600_000)
    assert.deepEqual(received, [sent, sent])
  })
})
