import assert from 'node:assert/strict'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { ReconnectTracker } from '../../../src/node/drain/reconnect-tracker.ts'

interface Fleet {
  readonly clients: number
  /** Reconnects that the cluster completes per second, in order of arrival. */
  readonly capacity: number
  /** Infinity for a client that never returns. `fraction` is random, from 0 to 1. */
  readonly retryMs: (fraction: number, index: number) => number
  /** The fleet is that of one of so many workers. */
  readonly workerCount?: number
  readonly isClean?: boolean
  /** The round trip to the peers shows their backlog. */
  readonly showsBacklog?: boolean
}

const oneToFiveSeconds = (fraction: number): number => 1000 + 4000 * fraction

/** Disconnects a fleet as fast as the tracker allows. Returns the duration, and the 99th percentile of the wait for the cluster. */
async function disconnect(fleet: Fleet) {
  const { clients, capacity, retryMs, workerCount = 1, isClean = false, showsBacklog = false } = fleet
  const clock = new VirtualClock()
  const random = new SeededRandom(1)
  const backAtMs = new Float64Array(clients).fill(Infinity)
  const isBack = (clientId: string): boolean => (backAtMs[Number(clientId)] ?? 0) <= clock.now()
  const waitsMs: number[] = []
  let busyUntilMs = 0
  const tracker = new ReconnectTracker({
    clock,
    workerCount,
    clients: { stateOf: clientId => (isClean || isBack(clientId) ? 'gone' : 'offline') },
    probes: {
      ownedElsewhere: clientIds => Promise.resolve(clientIds.filter(isBack)),
      arePeersSlow: () => showsBacklog && busyUntilMs - clock.now() > 100,
    },
  })
  const attempts = new Map<number, number[]>()
  let tick = 0
  for (let next = 0; next < clients || attempts.size > 0; tick++) {
    const batch = Array.from({ length: Math.min(tracker.available, clients - next) }, () => next++)
    tracker.add(batch.map(String))
    for (const index of batch) {
      const due = tick + Math.round(retryMs(random.fraction(), index) / 100)
      if (due !== Infinity && !attempts.has(due)) attempts.set(due, [])
      attempts.get(due)?.push(index)
    }
    for (const index of attempts.get(tick) ?? []) {
      backAtMs[index] = busyUntilMs = Math.max(busyUntilMs, clock.now()) + 1000 / capacity
      waitsMs.push(busyUntilMs - clock.now())
    }
    attempts.delete(tick)
    await clock.advance(100)
  }
  waitsMs.sort((a, b) => a - b)
  return { seconds: tick / 10, waitMs: waitsMs[Math.floor(waitsMs.length * 0.99)] ?? 0 }
}

describe('The pacing of planned disconnects', function () {
  this.timeout(120_000)
  const usual = { clients: 11_000, capacity: 200, retryMs: oneToFiveSeconds }
  const scenarios: [title: string, fleet: Partial<Fleet>, secondsMax: number, waitMsMax: number][] = [
    ['follows the capacity of the cluster', {}, 75, 2500],
    ['avoids a backlog that delays established clients', { showsBacklog: true }, 85, 1000],
    ['slows down for a weak cluster', { clients: 3000, capacity: 40 }, 85, 6000],
    [
      'starts more slowly on a node with several workers',
      { clients: 1500, capacity: 30, workerCount: 2 },
      60,
      4000,
    ],
    [
      'speeds up for a large node with strong peers',
      { clients: 62_500, capacity: 2000, workerCount: 8 },
      90,
      2500,
    ],
    ['paces clients that retry at once', { retryMs: () => 0 }, 65, 2000],
    ['does not mistake a long retry delay for overload', { retryMs: () => 10_000 }, 180, 3000],
    [
      'recovers if the first clients retry sooner than the rest',
      { retryMs: (fraction, index) => (index < 50 ? 0 : oneToFiveSeconds(fraction)) },
      100,
      3000,
    ],
    [
      'continues at 100 clients per second if none returns',
      { retryMs: () => Infinity, workerCount: 8 },
      115,
      0,
    ],
    [
      'is not stalled if only one client in ten returns',
      { retryMs: (fraction, index) => (index % 10 === 0 ? oneToFiveSeconds(fraction) : Infinity) },
      160,
      2500,
    ],
  ]
  for (const isClean of [false, true])
    for (const [title, fleet, secondsMax, waitMsMax] of scenarios)
      it(`${title} (${isClean ? 'clean' : 'persistent'} sessions)`, async () => {
        const result = await disconnect({ ...usual, ...fleet, isClean })
        assert.ok(result.seconds <= secondsMax && result.waitMs <= waitMsMax, JSON.stringify(result))
      })
})
