import assert from 'node:assert/strict'
import { heapGrowth } from '../../bench/calls/heap-growth.ts'
import type { MessageId } from '../../core/publication.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { SharedDispatchLog } from '../../routing/forward/shared-dispatch-log.ts'
import { StoreSeenJournal } from '../../src/storage/store-seen-journal.ts'
import { countScannedElements } from '../support/scanned-elements.ts'
import { FaultFreeMesh } from '../support/simulated/fault-free-mesh.ts'
import { ForwardingNode, publication } from './support/forwarding-node.ts'

describe('LocalRouter', () => {
  it('deduplicates messages for a very long group name without keeping or storing a copy of the name for each', async () => {
    const clock = new VirtualClock()
    const network = new FaultFreeMesh(clock)
    const { index, local, writer } = new ForwardingNode({ network, clock, nodeId: 'a', incarnation: 1 })
    const target = { group: 'g'.repeat(60_000), filter: 't' }
    let delivered = 0
    index.add({
      ...target,
      qos: 2,
      noLocal: false,
      retainAsPublished: false,
      subscriptionIdentifiers: [],
      subscriber: {
        clientId: 'member',
        isConnected: true,
        canTakeShared: true,
        hasRoomFor: () => true,
        deliver: () => {
          delivered++
        },
      },
    })
    const sender = { nodeId: 'b', incarnation: 1 }
    const deliverAll = (): unknown => {
      for (let number = 1; number <= 1000; number++)
        local.deliverToGroup({ ...publication('m', 2), id: { incarnation: 1, number } }, target, sender)
      return local
    }
    const growth = heapGrowth(deliverAll)
    deliverAll()
    assert.deepEqual([delivered, local.stats.duplicateIds], [1000, 1000])
    assert.ok(growth < 6_000_000, `the heap grew by ${growth} bytes`)
    await clock.advance(100)
    const { shared } = await new StoreSeenJournal(writer).load()
    assert.equal(shared.filter(key => key.length < 100).length, 1000)
  })
})

describe('SharedDispatchLog', () => {
  const target = { group: 'g'.repeat(60_000), filter: 't' }
  const [movedFrom, id] = [1, 2].map(number => ({ incarnation: 1, number })) as [MessageId, MessageId]

  function restored(key: string): SharedDispatchLog {
    const log = new SharedDispatchLog({ rememberShared: () => 0 })
    assert.ok(log.restore(key))
    return log
  }

  it('stores a short record for a very long group name, and finds it after a restart', () => {
    const keys: string[] = []
    new SharedDispatchLog({ rememberShared: key => keys.push(key) }).note(id, target, 'b', true, movedFrom)
    assert.ok(keys[0]!.length < 100)
    const log = restored(keys[0]!)
    assert.deepEqual(log.of(id, [{ ...target, filter: 'u' }, target]), [{ target, nodeId: 'b' }])
    assert.deepEqual(log.restoredMove(movedFrom, target), { target, nodeId: 'b', id })
  })

  it('keeps the latest node of each group, however many groups a message has', () => {
    for (const count of [1, 2, 100]) {
      const log = new SharedDispatchLog({ rememberShared: () => 0 })
      const targets = Array.from({ length: count }, (_, i) => ({ group: `g${i}`, filter: 't' }))
      for (const each of targets) log.note(id, each, 'b', false)
      log.note(id, targets[0]!, 'c', false)
      const expected = targets.map((each, i) => ({ target: each, nodeId: i === 0 ? 'c' : 'b' }))
      assert.deepEqual(new Set(log.of(id, targets)), new Set(expected))
    }
  })

  it('records and finds the groups of a message in a linear number of steps', () => {
    const count = 500
    const targets = Array.from({ length: count }, (_, i) => ({ group: `${i}`.padEnd(300, 'g'), filter: 't' }))
    const log = new SharedDispatchLog({ rememberShared: () => 0 })
    const recording = countScannedElements(() => targets.forEach(each => log.note(id, each, 'b', false)))
    const finding = countScannedElements(() => assert.equal(log.of(id, targets).length, count))
    assert.ok(recording < 10 * count && finding < 10 * count, `${recording} and ${finding} steps`)
  })

  it('reads a record of release 0.6.0, which has the whole name', () => {
    const log = restored(['1/2', target.group, 't', 'b', '1/1'].join('\0'))
    assert.deepEqual(log.restoredMove(movedFrom, target), { target, nodeId: 'b', id })
  })
})

describe('SharedDispatchLog with many groups', () => {
  it('forgets the oldest messages once they have about a million records in total', () => {
    const log = new SharedDispatchLog({ rememberShared: () => 0 })
    const targets = Array.from({ length: 100 }, (_, i) => ({ group: `g${i}`, filter: 't' }))
    const recordsOf = (number: number): number => log.of({ incarnation: 1, number }, []).length
    for (let number = 1; number <= 11_000; number++)
      for (const target of targets) log.note({ incarnation: 1, number }, target, 'a', false)
    assert.deepEqual([1, 1000, 11_000].map(recordsOf), [0, 100, 100])
  }).timeout(30_000)
})
