import assert from 'node:assert/strict'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { ResourceMonitor } from '../../src/node/resource-monitor.ts'
import { silentLogger } from '../support/silent-logger.ts'

const MIB = 1024 * 1024
const LIMIT_MIB = 1032
const FREE_MIB_MIN = 100

describe('ResourceMonitor', () => {
  let clock: VirtualClock
  let heapMib: number
  /** MiB of heap that a garbage collection frees. */
  let garbageMib: number
  let freeMib: number | undefined
  let collections: number
  let logged: string[]
  let room: ResourceMonitor

  beforeEach(async () => {
    ;[heapMib, garbageMib, freeMib, collections, logged] = [100, 0, 1000, 0, []]
    clock = new VirtualClock()
    const resources = {
      heap: () => ({ usedBytes: heapMib * MIB, limitBytes: LIMIT_MIB * MIB, externalBytes: 0 }),
      systemMemory: () => undefined,
      releaseMemory: () => assert.fail('only the system’s memory needs a release'),
      collectGarbage: () => {
        collections++
        heapMib -= garbageMib
        garbageMib = 0
      },
      freeDiskBytes: async () => (freeMib === undefined ? undefined : freeMib * MIB),
    }
    const logger = {
      ...silentLogger,
      warn: (_: string, fields?: object) => void logged.push(JSON.stringify(fields)),
      info: (message: string) => void logged.push(message),
    }
    room = new ResourceMonitor({ resources, clock, logger }, FREE_MIB_MIN * MIB)
    await room.start()
  })

  afterEach(() => room.stop())

  it('is full from 85 % heap usage until usage falls below 75 %, names the remedy, and logs each change once', async () => {
    assert.equal(room.isFull, false)
    heapMib = 860
    await clock.advance(250)
    assert.equal(room.isFull, true)
    heapMib = 800
    await clock.advance(1000)
    assert.equal(room.isFull, true)
    assert.match(room.shortage ?? '', /heap is nearly full .*--max-old-space-size/)
    heapMib = 740
    await clock.advance(250)
    assert.equal(room.isFull, false)
    assert.equal(room.shortage, undefined)
    assert.equal(logged.length, 2)
  })

  it('detects a nearly full heap between two timer ticks when isFull is read often', () => {
    let taken = 0
    while (!room.isFull) {
      taken++
      heapMib += 0.1
    }
    assert(heapMib < 870, `${heapMib} MiB when it was noticed`)
    assert(taken > 7000)
  })

  it('is full when free disk space falls below storage.freeBytesMin, until 1.25 times that minimum is free', async () => {
    freeMib = 99
    await clock.advance(250)
    assert.equal(room.isFull, true)
    assert.match(room.shortage ?? '', /disk has 99 MiB left, storage\.freeBytesMin is 100 MiB/)
    freeMib = 120
    await clock.advance(250)
    assert.equal(room.isFull, true)
    assert.match(room.shortage ?? '', /120 MiB left.*storing resumes at 125 MiB/)
    freeMib = 126
    await clock.advance(250)
    assert.equal(room.isFull, false)
  })

  it('is critical at 90 % heap usage, or once a quarter of the disk space left at the start of the shortage is used', async () => {
    const states: boolean[] = []
    for (const step of [
      [860, 1000],
      [910, 1000],
      [100, 80],
      [100, 61],
      [100, 59],
      [100, 70],
      [100, 200],
      [100, 3],
    ] as const) {
      ;[heapMib, freeMib] = step
      await clock.advance(250)
      states.push(room.isCritical)
    }
    assert.deepEqual(states, [false, true, false, false, true, false, false, true])
  })

  it('loses its headroom before it is full, and is depleted from half of its reserve until it is no longer critical', async () => {
    const levels: number[] = []
    for (freeMib of [130, 120, 80, 50, 39, 50, 70, 130, 140]) {
      await clock.advance(250)
      levels.push([room.lacksHeadroom, room.isFull, room.isCritical, room.isDepleted].filter(Boolean).length)
    }
    assert.deepEqual(levels, [0, 1, 2, 3, 4, 4, 2, 1, 0])
  })

  it('has spent its reserve below a quarter of it, and always below 16 MiB', async () => {
    const states: boolean[] = []
    for (freeMib of [80, 21, 19, 140, 17, 15]) {
      await clock.advance(250)
      states.push(room.isReserveSpent)
    }
    assert.deepEqual(states, [false, false, true, false, false, true])
  })

  it('recovers on a disk that never has much more than storage.freeBytesMin', async () => {
    freeMib = 99
    await clock.advance(250)
    freeMib = 110
    await clock.advance(21_000)
    assert.equal(room.isFull, false)
  })

  it('collects a full heap, so that an idle node recovers', async () => {
    heapMib = 910
    await clock.advance(5000)
    assert.deepEqual([room.isCritical, collections], [true, 1])
    garbageMib = 800
    await clock.advance(10_000)
    assert.deepEqual([room.isFull, room.lacksHeadroom], [false, true])
    await clock.advance(30_000)
    assert.deepEqual([room.lacksHeadroom, collections], [false, 2])
  })

  it('keeps its state when free disk space cannot be read', async () => {
    freeMib = 10
    await clock.advance(250)
    freeMib = undefined
    await clock.advance(250)
    assert.equal(room.isFull, true)
  })

  it('reports the heap as exhausted only if a forced garbage collection does not help, and does not force one repeatedly', async () => {
    heapMib = 960
    garbageMib = 100
    await clock.advance(250)
    assert.deepEqual([room.isExhausted, collections], [false, 1])
    heapMib = 960
    await clock.advance(250)
    assert.deepEqual([room.isExhausted, collections], [true, 2])
    await clock.advance(1000)
    assert.deepEqual([room.isExhausted, collections], [true, 2])
  })

  it('admits a promoted replica above 80 % heap usage only if live data is under 75 %, and ignores a refused one’s garbage', async () => {
    ;[heapMib, garbageMib] = [810, 100]
    assert.equal(room.canLoadReplica(), true)
    heapMib = 810
    assert.equal(room.canLoadReplica(), false)
    ;[heapMib, garbageMib] = [870, 400]
    await clock.advance(250)
    assert.deepEqual([room.isFull, logged], [false, []])
  })
})
