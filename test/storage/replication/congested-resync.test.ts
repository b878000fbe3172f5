import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { setImmediate } from 'node:timers/promises'
import { SeededRandom } from '../../../sim/ports/seeded-random.ts'
import type { LevelStore } from '../../../src/storage/level-store.ts'
import { MemoryStore } from '../../../sim/ports/memory-store.ts'
import { ReplicaFeed } from '../../../src/storage/replication/replica-feed.ts'
import { Replica } from '../../../src/storage/replication/replica.ts'
import { ReplicatedStore } from '../../../src/storage/replication/replicated-store.ts'
import {
  decodeReplicationFrame,
  encodeOperations,
} from '../../../src/storage/replication/replication-frames.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { silentLogger as logger } from '../../support/silent-logger.ts'
import { openLevelStore, temporaryDir } from '../harnesses.ts'
import { sealed } from './replication-lab.ts'

const put = (key: string) => ({ type: 'put', key, value: sealed(key, 'x') }) as const

describe('A resync that ends on a congested link', () => {
  const clock = new SystemClock()
  let dir: string
  let disk: LevelStore

  beforeEach(async () => (disk = await openLevelStore((dir = await temporaryDir()))))
  afterEach(async () => {
    await disk.close()
    await rm(dir, { recursive: true })
  })

  it('replicates a change whose local write had not begun when the link drained', async () => {
    const store = new ReplicatedStore(disk)
    await store.openChangeLog({ machineRun: '', entriesMax: 10 })
    const options = { random: new SeededRandom(1), machineRun: '', changesBytesMax: 1e6 }
    const replica = await Replica.open(new MemoryStore({ clock }), options)
    const compared = Promise.withResolvers<readonly string[]>()
    let isCongested = false
    const feed = new ReplicaFeed('host', {
      store,
      logger,
      incarnation: 1,
      backlogBytesMax: 1e6,
      integrity: { verifyScan: scan => scan() },
      transport: {
        send: (_to, _channel, frame) => !isCongested && replica.take(1, decodeReplicationFrame(frame)!),
        disconnect: (_from, reason) => assert.fail(reason),
      },
      isRequired: () => false,
      onConfirmed: () => undefined,
    })
    replica.linked({
      reply: bytes => {
        const frame = decodeReplicationFrame(bytes)
        if (frame?.type === 'state') feed.onState(frame, undefined)
        else if (frame?.type === 'need') compared.resolve(frame.keys)
      },
      fail: reason => assert.fail(reason),
    })
    store.replicateTo(
      {
        confirmed: Infinity,
        takesGroup: true,
        take: ({ number, operations }) =>
          feed.take({ number, frames: encodeOperations('group', number, operations), bytes: 0 }),
        onWritten: () => undefined,
      },
      new SystemClock(),
    )
    feed.linkUp()
    const needed = await compared.promise

    isCongested = true
    store.append([put('session/queued/0')])
    await store.flush()
    feed.onNeed(needed)
    // The snapshot delays the next local write, as an fsync in progress does.
    const pause = await disk.snapshot()
    await setImmediate()
    const last = store.append([put('session/waiting/0')])
    await setImmediate()
    isCongested = false
    feed.drained()
    await setImmediate()
    await pause.close()
    await store.flush()
    await replica.store.flush()

    assert.equal(replica.position?.number, last)
    assert.notEqual(
      await replica.store.get('session/waiting/0'),
      undefined,
      'the replica lacks a committed row',
    )
  })
})
