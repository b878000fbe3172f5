import assert from 'node:assert/strict'
import type { MemoryHolder } from '../../../core/ports/memory.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { ResourceMonitor } from '../../../src/node/resource-monitor.ts'
import { silentLogger } from '../../support/silent-logger.ts'

const MIB = 1024 * 1024

interface Client extends MemoryHolder {
  readonly name: string
  /** Clients with the same payload object share its memory. */
  readonly payload: { readonly mib: number }
}

describe('the memory guard', () => {
  let clock: VirtualClock
  let monitor: ResourceMonitor
  /** In MiB. `other` is native memory and other processes; `garbage` is freed by a release; `index` is buffers that no client holds. */
  let memory: { limit: number | undefined; heapLimit: number; other: number; garbage: number; index: number }
  let clients: Set<Client>
  let shed: string[]
  let events: unknown[]
  let releases: number
  let releaseMs: number
  /** The heap's empty pages, which only shrinking it frees. */
  let emptyHeapMib: number
  let shrinkCount: number

  const heldMib = (): number =>
    [...new Set([...clients].map(({ payload }) => payload))].reduce((sum, { mib }) => sum + mib, 0)

  function addClients(prefix: string, count: number, mib: number, isShared = false): void {
    const shared = { mib }
    for (let index = 0; index < count; index++) {
      const client: Client = {
        name: `${prefix}${index}`,
        payload: isShared ? shared : { mib },
        heldMemory: { heapBytes: 0, bufferBytes: mib * MIB },
        shed: () => {
          const before = heldMib()
          clients.delete(client)
          memory.garbage += before - heldMib()
          shed.push(client.name)
        },
      }
      clients.add(client)
    }
  }

  beforeEach(async () => {
    clock = new VirtualClock()
    memory = { limit: 512, heapLimit: 384, other: 40, garbage: 0, index: 0 }
    ;[clients, shed, events, releases] = [new Set(), [], [], 0]
    releaseMs = emptyHeapMib = shrinkCount = 0
    const now = clock.now.bind(clock)
    clock.now = () => now() + releases * releaseMs
    const bufferMib = (): number => heldMib() + memory.garbage + memory.index
    const resources = {
      heap: () => ({
        usedBytes: 40 * MIB,
        limitBytes: memory.heapLimit * MIB,
        externalBytes: bufferMib() * MIB,
      }),
      systemMemory: () =>
        memory.limit === undefined
          ? undefined
          : {
              usedBytes: (40 + emptyHeapMib + memory.other + bufferMib()) * MIB,
              limitBytes: memory.limit * MIB,
            },
      collectGarbage: () => undefined,
      releaseMemory: (shrinksHeap: boolean) => {
        releases++
        memory.garbage = 0
        if (!shrinksHeap) return
        shrinkCount++
        emptyHeapMib = 0
      },
      freeDiskBytes: async () => undefined,
    }
    const note = (_: string, fields?: object): void => void events.push((fields as { event: string }).event)
    monitor = new ResourceMonitor(
      { resources, clock, logger: { ...silentLogger, warn: note, info: note } },
      0,
    )
    monitor.watchMemory(clients)
    await monitor.start()
  })

  afterEach(() => monitor.stop())

  const metric = (name: string, what?: string): unknown =>
    monitor.metrics.find(one => one.name === name && one.labels?.['what'] === what)?.read()

  it('goes through the levels as the container fills up, with an empty heap, and recovers', async () => {
    const levels: number[] = []
    for (memory.other of [300, 340, 385, 410, 420, 435, 370, 350]) {
      await clock.advance(3000)
      const { lacksHeadroom, isFull, isCritical, isDepleted, isExhausted } = monitor
      levels.push([lacksHeadroom, isFull, isCritical, isDepleted, isExhausted].filter(Boolean).length)
      if (memory.other !== 385) continue
      assert.match(monitor.shortage ?? '', /container or machine is nearly full \(limit 512 MiB\)/)
      assert.deepEqual([metric('storage_full', 'memory'), metric('storage_full', 'heap')], [1, 0])
    }
    assert.deepEqual(levels, [0, 1, 2, 3, 4, 5, 2, 1])
    assert.deepEqual(events, ['storage.full', 'storage.space-recovered'])
  })

  it('notices growth between two timer ticks', () => {
    while (!monitor.isFull) memory.index += 0.1
    assert(memory.index < 385, `${memory.index} MiB when it was noticed`)
  })

  it('releases garbage instead of reporting it', async () => {
    memory.garbage = 410
    await clock.advance(3000)
    assert.deepEqual([monitor.lacksHeadroom, events, releases], [false, [], 1])
  })

  it('releases garbage as often as it must, however long a release takes', async () => {
    releaseMs = 2000
    for (let round = 0; round < 3; round++) {
      memory.garbage = 410
      for (let query = 0; query < 64; query++) assert.equal(monitor.isFull, false)
    }
    await clock.advance(250)
    assert.deepEqual([events, releases], [[], 3])
  })

  it('shrinks the heap only if collecting its garbage is not enough, and before it reports a shortage', async () => {
    emptyHeapMib = 300
    memory.garbage = 50
    await clock.advance(3000)
    assert.deepEqual([memory.garbage, shrinkCount], [0, 0])
    emptyHeapMib = 350
    await clock.advance(3000)
    assert.deepEqual([shrinkCount, events], [1, []])
  })

  it('gives another worker time to release its garbage', async () => {
    memory.other = 350
    await clock.advance(3000)
    memory.other = 395
    await clock.advance(500)
    memory.other = 100
    await clock.advance(3000)
    assert.deepEqual(events, [])
  })

  it('shrinks its heap early enough that another worker, which does the same, is not full meanwhile', async () => {
    memory.other = 350
    await clock.advance(3000)
    memory.other = 395
    while (shrinkCount === 0) await clock.advance(50)
    await clock.advance(500)
    memory.other = 100
    await clock.advance(3000)
    assert.deepEqual([shrinkCount, events], [1, []])
  })

  it('is not full on a large machine that has gigabytes left', async () => {
    Object.assign(memory, { limit: 65_536, other: 62_000 })
    await clock.advance(3000)
    assert.deepEqual([monitor.lacksHeadroom, monitor.isFull], [false, false])
  })

  it('loads no promoted replica into a full container', () => {
    Object.assign(memory, { index: 100, garbage: 300 })
    assert.equal(monitor.canLoadReplica(), true)
    memory.index = 400
    assert.equal(monitor.canLoadReplica(), false)
  })

  for (const limit of [512, undefined])
    it(`sheds the clients that hold the most, and only some, ${limit ? 'in a container' : 'by the heap limit alone'}`, async () => {
      memory.limit = limit
      addClients('small', 50, 0.5)
      addClients('large', 12, 20)
      await clock.advance(10_000)
      assert.deepEqual([...new Set(shed.map(name => name.replace(/\d+/, '')))], ['large'])
      assert(heldMib() > 100 && heldMib() < 192, `${heldMib()} MiB are left`)
      assert.deepEqual([events, memory.garbage], [['client.shed'], 0])
      assert.equal(metric('connections_shed_total'), shed.length)
    })

  it('sheds before the clients make a well-filled node full, also between two timer ticks', async () => {
    memory.other = 280
    await clock.advance(3000)
    for (let index = 0; index < 1000; index++) {
      addClients('stalled', 1, 1)
      for (let chunk = 0; chunk < 16; chunk++) monitor.noteStored()
      await Promise.resolve()
      assert.equal(monitor.isFull, false)
    }
    assert(heldMib() < 80)
  })

  it('sheds nobody in a burst that fits once the garbage is gone', async () => {
    addClients('reader', 20, 8)
    memory.garbage = 150
    await clock.advance(3000)
    assert.deepEqual([shed, events], [[], []])
  })

  it('sheds nobody for a broadcast, whose receivers share the payload', async () => {
    memory.index = 250
    await clock.advance(3000)
    addClients('device', 2000, 1, true)
    await clock.advance(10_000)
    assert.deepEqual(shed, [])
  })

  it('spares the receivers of a broadcast while it sheds larger holders', async () => {
    addClients('device', 500, 1, true)
    addClients('large', 12, 20)
    await clock.advance(10_000)
    assert(shed.length > 0 && shed.every(name => name.startsWith('large')), shed.join())
  })

  it('keeps shedding clients that share their payloads until memory is freed', async () => {
    for (let camera = 0; camera < 30; camera++) addClients(`viewer${camera}-`, 20, 10, true)
    await clock.advance(3000)
    assert(heldMib() <= 192 && heldMib() > 50, `${heldMib()} MiB are left`)
  })

  it('lets consumers drain a full node', async () => {
    memory.other = 390
    addClients('consumer', 10, 1)
    await clock.advance(3000)
    assert.deepEqual([monitor.isFull, shed], [true, []])
  })
})
