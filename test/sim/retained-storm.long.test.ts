import assert from 'node:assert/strict'
import { fullTopic } from '../../core/directory/tenant-names.ts'
import type { Member } from '../../core/ports/membership.ts'
import { BATCH_INTERVAL_MS } from '../../routing/retained/batch-sender.ts'
import { backupCandidates } from '../../routing/retained/retained-holders.ts'
import { AttachedReader } from '../../routing/retained/sharing/attached-reader.ts'
import { IndexReader } from '../../routing/retained/sharing/index-reader.ts'
import type { SimClient } from '../../sim/clients/sim-client.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { RetainedStage } from './support/retained-stage.ts'

const MACHINES = 20
const FIRST_WORKERS = Array.from({ length: MACHINES }, (_, machine) => 2 * machine)
const READERS = FIRST_WORKERS.map(worker => worker + 1)
/** Ten million clients return to 220 readers in ten minutes. Each causes a SUBSCRIBE, a retained will and a retained status. */
const RETURN_INTERVAL_MS = 13
const MESSAGES_PER_SECOND = (2 * 1000) / RETURN_INTERVAL_MS
const STORM_MS = 2 * BATCH_INTERVAL_MS
/** One simulated client sends this many devices' SUBSCRIBE packets, which spares the cost of their connections. */
const FILTERS_PER_CLIENT = 30
/** Longer than a barrier waits, and too short to affect a link or a lease. */
const STALL_MS = 500

/** Three zones of 7, 7 and 6 machines, as if the machines were named after their zones. */
function zoneOf(machine: string): string {
  const names = FIRST_WORKERS.map((_, number) => `node-${number}`).sort()
  return `zone-${Math.floor(names.indexOf(machine) / 7)}`
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0)
}

/** Calls `observe` before each call of the method, and returns a function that ends this. Unlike a mock, it records no calls. */
function spy<Name extends string, Target extends Record<Name, (...parameters: never[]) => unknown>>(
  target: Target,
  name: Name,
  observe: NoInfer<(...parameters: Parameters<Target[Name]>) => void>,
): () => void {
  const original = target[name]
  target[name] = new Proxy(original, {
    apply(method, self, parameters): unknown {
      Reflect.apply(observe, undefined, parameters)
      return Reflect.apply(method, self, parameters)
    },
  })
  return () => (target[name] = original)
}

describe('retained messages in a reconnect storm on twenty machines, each with one reader at the rate of ten million clients', function () {
  this.timeout(1_800_000)
  let stage: RetainedStage
  let stormCount = 0

  /** Counts the messages that each first worker is forwarded at once while every reader publishes `count`. */
  async function forwardsOf(topicOf: (name: string) => string, count: number): Promise<number[]> {
    const publish = async (round: string): Promise<void> => {
      for (const reader of READERS)
        stage
          .broker(reader)
          .mqtt.publications.publish(brokerMessage(topicOf(`${reader}/${round}`), 'x', 1, true))
      await stage.pass(RETURN_INTERVAL_MS)
    }
    for (const round of ['open', 'the', 'streams']) await publish(round)
    const forwards = FIRST_WORKERS.map(() => 0)
    const restorers = FIRST_WORKERS.map((worker, machine) =>
      spy(stage.broker(worker).retainedReplication.sharedIndex, 'apply', () => forwards[machine]!++),
    )
    for (let round = 0; round < count; round++) await publish(`${round}`)
    for (const restore of restorers) restore()
    return forwards
  }

  /** `newShare` of the subscriptions change the reader's interest. The others repeat a filter, as a session that stayed on it does. */
  async function storm(newShare: number, stalledWorker?: number) {
    const name = `storm-${++stormCount}`
    const returns = Math.floor(STORM_MS / RETURN_INTERVAL_MS)
    const subscribe = (client: SimClient, reader: number, level: string): void =>
      client.subscribe({ filter: `${name}/${reader}/${level}/commands/#`, qos: 1, barrier: 'settled' })
    const clients = new Map<number, SimClient[]>()
    for (const reader of READERS) {
      const earlier = await stage.connect(reader, `${name}-earlier-${reader}`)
      for (let slot = 0; slot < FILTERS_PER_CLIENT; slot++) subscribe(earlier, reader, `known-${slot}`)
      const own: SimClient[] = []
      while (own.length * FILTERS_PER_CLIENT < returns)
        own.push(await stage.connect(reader, `${name}-${reader}-${own.length}`))
      clients.set(reader, own)
    }
    await stage.pass(500)

    const senders = READERS.map(reader => stage.broker(reader).retainedReplication.batches.stats)
    const sent = (key: 'batches' | 'messages'): number => sum(senders.map(stats => stats[key]))
    let before = { batches: 0, messages: 0 }
    // The first interval has the batches that open the streams.
    stage.world.clock.schedule(BATCH_INTERVAL_MS, () => {
      before = { batches: sent('batches'), messages: sent('messages') }
    })
    const counts = { reports: 0, unconfirmed: 0 }
    const restorers = [
      spy(AttachedReader.prototype, 'report', () => counts.reports++),
      spy(IndexReader.prototype, 'request', ({ subscription: { routedFromMs = 0 } }) => {
        if (routedFromMs > stage.world.clock.now() + 1000) counts.unconfirmed++
      }),
    ]
    if (stalledWorker !== undefined) {
      stage.world.nodes[stalledWorker]!.stop()
      stage.world.clock.schedule(STALL_MS, () => stage.world.nodes[stalledWorker]!.continue(false))
    }
    for (let device = 0; device < returns; device++) {
      for (const [reader, own] of clients) {
        const { publications } = stage.broker(reader).mqtt
        // A will is published long before its device returns, so a batch cannot merge it with the status.
        for (const [other, status] of [
          [device + returns, 'offline'],
          [device, 'online'],
        ] as const)
          publications.publish(brokerMessage(`${name}/${reader}/${other}/status`, status, 1, true))
        const level = device % (1 / newShare) === 0 ? `${device}` : `known-${device % FILTERS_PER_CLIENT}`
        subscribe(own[Math.floor(device / FILTERS_PER_CLIENT)]!, reader, level)
      }
      await stage.pass(RETURN_INTERVAL_MS)
    }
    for (const restore of restorers) restore()
    return {
      unconfirmedShare: counts.unconfirmed / (MACHINES * returns),
      reportsPerSecond: counts.reports / MACHINES / (STORM_MS / 1000),
      batchSize: (sent('messages') - before.messages) / (sent('batches') - before.batches),
    }
  }

  before(async () => {
    const users = { acls: [{ judge: () => true, mayReadSome: () => true }] }
    stage = await new RetainedStage({ nodes: MACHINES, workers: 2, users }).boot()
    const isReading = (reader: number): boolean =>
      stage.broker(reader).retainedReplication.sharedIndex.role === 'reader'
    await stage.until(() => READERS.every(isReading), 60_000, 100)
    for (const { broker, workerIds } of stage.world.nodes)
      broker!.coordinator.presence.describe({ zone: zoneOf(workerIds[0]!) })
    const tenant = { kind: 'tenants', name: 'acme', record: {} } as const
    await Promise.all([stage.broker(0).features.directory!.records.write(() => [tenant]), stage.pass(2000)])
  })

  it('spreads the second copies over the machines', async () => {
    const forwards = await forwardsOf(name => `copies/${name}`, 10)
    // Ten members share a backup, so the spread grows with the workers. A simulation of 240 members would take too long.
    const members = FIRST_WORKERS.flatMap((_, number) => {
      const machine = `node-${number}`
      const first = { nodeId: machine, machine, zone: zoneOf(machine), state: 'ready' } as Member
      const readerOf = (worker: number): Member => ({
        ...first,
        nodeId: `${machine}.w${worker}`,
        retainedRole: 'reader',
      })
      return [first, ...Array.from({ length: 11 }, (_, index) => readerOf(index + 1))]
    })
    const readers = members.filter(({ retainedRole }) => retainedRole === 'reader')
    const groups = Map.groupBy(readers, ({ nodeId }) => backupCandidates(nodeId, members)[0])
    const spreadOf = (loads: readonly number[]) => ({
      machines: loads.filter(load => load > 0).length,
      largestShare: Math.max(...loads) / sum(loads),
    })
    const simulated = spreadOf(forwards)
    const withTwelveWorkers = spreadOf(Array.from(groups.values(), ({ length }) => length))
    console.log('second copies', { simulated, withTwelveWorkers })
    assert(simulated.machines >= 6 && simulated.largestShare <= 0.25)
    assert(withTwelveWorkers.machines >= 18 && withTwelveWorkers.largestShare <= 0.1)
  })

  it('forwards a tenant’s message to one other machine at once', async () => {
    const forwardsPerMessage = sum(await forwardsOf(name => fullTopic('acme', name), 10)) / (10 * MACHINES)
    console.log('tenant', { forwardsPerMessage })
    assert.equal(forwardsPerMessage, 1)
  })

  // The stall comes last, because its unconfirmed subscriptions outlast their storm.
  for (const [sessions, newShare, stalledWorker] of [
    ['returning sessions', 0.1, undefined],
    ['new sessions', 1, undefined],
    ['returning sessions, while one worker stalls', 0.1, READERS[0]],
  ] as const)
    it(`fills its batches, and reports no unrelated changes to readers: ${sessions}`, async () => {
      const counts = await storm(newShare, stalledWorker)
      console.log(sessions, counts)
      assert.equal(counts.unconfirmedShare > 0, stalledWorker !== undefined)
      assert(counts.reportsPerSecond < 0.01 * MACHINES * MESSAGES_PER_SECOND)
      // A stream that has just opened aligns its timer, and can therefore send two batches in the counted interval.
      assert(counts.batchSize > 0.5 * MESSAGES_PER_SECOND * (BATCH_INTERVAL_MS / 1000))
    })
})
