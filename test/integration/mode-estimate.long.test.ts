import assert from 'node:assert/strict'
import { etcdLoadOf } from '../../coordination/mode/etcd-footprint.ts'
import { EtcdCoordinationStore } from '../../coordination/etcd/etcd-coordination-store.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { CoordinationOperation } from '../../core/ports/coordination-store.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { ModeWorld, type ModeNode } from '../node/support/mode-world.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { silentLogger } from '../support/silent-logger.ts'

type Write = readonly CoordinationOperation[]

/** Every `everyMs`, the oldest `replaced` of a node's `filters` are replaced. The run in etcd mode lasts `minutes`. */
const WORKLOADS = [
  { name: 'no changes', filters: 1000, everyMs: 1000, replaced: 0, minutes: 60 },
  { name: 'rare changes', filters: 1000, everyMs: 8000, replaced: 1, minutes: 80 },
  { name: 'a large Bloom filter @ci', filters: 50_000, everyMs: 40, replaced: 2, minutes: 1 },
  { name: 'shared subscriptions', filters: 5000, everyMs: 200, replaced: 1, minutes: 7, isShared: true },
  {
    name: 'churn that lengthens gossip’s batches',
    filters: 50_000,
    everyMs: 10,
    replaced: 15,
    minutes: 1,
    nodes: 20,
  },
]

/** The cluster switches in virtual time, so that timing cannot change the result. One node's transactions are then applied to etcd. */
describe('the estimate of etcd mode, compared with etcd after a switch', function () {
  this.timeout(180_000)
  let etcd: PrivateEtcd
  let store: EtcdCoordinationStore

  beforeEach(async () => {
    etcd = await startPrivateEtcd()
    const ports = { clock: new SystemClock(), random: new SystemRandom(), logger: silentLogger }
    store = await EtcdCoordinationStore.connect({ endpoints: [etcd.url], timeoutMs: 60_000, ...ports })
  })

  afterEach(async () => {
    await store.close()
    await etcd.close()
  })

  /** Returns the bytes by which the writes make etcd grow. */
  async function growth(writes: readonly Write[]): Promise<number> {
    const { leaseId } = await store.grantLease(600_000)
    const before = await store.status()
    for (const write of writes) {
      const success = write.map(operation => ({ ...operation, leaseId }))
      assert.equal((await store.transact({ compare: [], success, failure: [] })).outcome, 'done')
    }
    // etcd counts only committed pages, and computing a hash forces a commit.
    await fetch(`${etcd.url}/v3/maintenance/hash`, { method: 'POST', body: '{}' })
    return (await store.status()).sizeInUseBytes - before.sizeInUseBytes
  }

  for (const { name, filters, everyMs, replaced, minutes, isShared, nodes = 2 } of WORKLOADS)
    it(`is within 25 % with ${name}`, async () => {
      const world = new ModeWorld()
      const [node] = await world.start(...Array.from({ length: nodes }, (_, index) => `node-${index}`))
      assert.ok(node !== undefined)
      const change = isShared ? changeGroup : changeFilter
      let next = 0
      while (next < filters) change(node, next++, true)
      world.clock.repeat(everyMs, () => {
        for (let count = 0; count < replaced; count++) {
          change(node, next - filters, false)
          change(node, next++, true)
        }
      })
      await world.clock.advance(62_000)
      const prefix = coordinationKeys('test').routesOf(node.nodeId, node.coordinator.incarnation)
      const estimate = etcdLoadOf(node.exchange.feeds.feedLoad(), prefix.length)

      const writes = recordWrites(node, prefix)
      await world.begin(node, 'etcd')
      await world.until('the switch ends', () => node.mode.mode === 'etcd')
      const snapshot = writes.splice(0).filter(write => !hasKeyUnder(write, `${prefix}d/`))
      await world.clock.advance(minutes * 60_000)
      assertNear('writes', estimate.writesPerSecond * 60 * minutes, writes.length)
      // etcd grows by whole pages.
      assertNear('snapshot', estimate.snapshotBytes, await growth(snapshot), 4 * 4096)
      assertNear('history', (estimate.historyBytes * minutes) / 10, await growth(writes))
    })
})

function changeFilter({ filters, exchange }: ModeNode, index: number, isAdded: boolean): void {
  const filter = `devices/${index}/commands`
  filters[isAdded ? 'add' : 'delete'](filter)
  exchange[isAdded ? 'added' : 'removed'](filter)
}

function changeGroup({ exchange }: ModeNode, index: number, isAdded: boolean): void {
  exchange.groupChanged('workers', `jobs/${index}/#`, Number(isAdded), Number(isAdded))
}

function recordWrites({ store }: ModeNode, prefix: string): Write[] {
  const writes: Write[] = []
  const transact = store.transact.bind(store)
  store.transact = transaction => {
    if (hasKeyUnder(transaction.success, prefix)) writes.push(transaction.success)
    return transact(transaction)
  }
  return writes
}

function hasKeyUnder(write: Write, prefix: string): boolean {
  return write.some(operation => 'key' in operation && operation.key.startsWith(prefix))
}

function assertNear(figure: string, estimate: number, actual: number, slack = 0): void {
  assert.ok(
    Math.abs(estimate - actual) <= 0.25 * actual + slack,
    `${figure}: estimated ${estimate}, but was ${actual}`,
  )
}
