import assert from 'node:assert/strict'
import { ClusterDirectory } from '../../coordination/directory/cluster-directory.ts'
import { DirectoryCache } from '../../coordination/directory/directory-cache.ts'
import { Bans } from '../../src/bans/bans.ts'
import { QueueRecords } from '../../src/queues/queue-records.ts'
import { encodeRecord } from '../../coordination/records/json-record.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { SimCoordinationService } from '../../sim/ports/sim-coordination-store.ts'
import { VirtualClock } from '../../sim/ports/virtual-clock.ts'
import { planSettings, readSettings } from '../../src/backup/cluster-settings.ts'
import { BrokerRules } from '../../src/rules/broker-rules.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { settingContract } from '../contract/setting-contract.ts'

settingContract('bans', context => {
  const bans = new Bans({ ...context, disconnect() {} })
  bans.load()
  return {
    add: value => bans.ban({ by: 'client', value, untilMs: undefined }),
    remove: value => bans.lift({ by: 'client', value }),
    names: () => bans.bans().map(({ value }) => value),
    close: () => bans.stop(),
  }
})

settingContract('queues', context => {
  const records = new QueueRecords({ ...context, onChanged: () => undefined })
  records.start([])
  const options = {
    filters: [],
    maxBytes: 1000,
    inflightMax: 1,
    ackTimeoutMs: 1000,
    attemptsMax: 1,
    partitions: 2,
  }
  return {
    add: name => records.declare({ ...options, name }),
    remove: name => records.delete(name),
    names: () => [...records.all()].map(({ name }) => name),
    close: () => records.follower.close(),
  }
})

settingContract('rules', async context => {
  const ports = { ...context, compileRules, ingress: {}, coordinator: { members: [] } }
  const rules = new BrokerRules(ports as never, { mqtt: {} as never })
  await rules.load()
  const add = async (name: string): Promise<void> => {
    const { list } = rules
    const rule = { name, filters: ['#'], drop: true }
    if ('refusal' in (await rules.apply([...list.rules, rule], list.revision))) await add(name)
  }
  return {
    add,
    remove: name => rules.delete(name),
    names: () => rules.list.rules.map(({ name }) => name),
    close: () => rules.stop(),
  }
})

settingContract('directory', async context => {
  const epoch = { current: 1, isCurrent: () => Promise.resolve(true), isSettling: () => false, awaited: [] }
  const directory = new ClusterDirectory({ ...context, epoch }, new DirectoryCache())
  await directory.follower.start()
  return {
    add: name => directory.write(() => [{ kind: 'users', name, record: {} }]),
    remove: name => directory.write(() => [{ kind: 'users', name }]),
    names: () => directory.cache.names('users'),
    close: () => directory.follower.close(),
  }
})

describe('the subscription mode in a backup', () => {
  it('is restored without acknowledgements and with its switch complete, unless the store has a mode', async () => {
    const clock = new VirtualClock()
    const keys = coordinationKeys('test')
    const settled = async <T>(work: Promise<T>): Promise<T> =>
      (await Promise.all([work, clock.advance(100)]))[0]
    const storeWith = (records: Record<string, object>) => {
      const service = new SimCoordinationService(clock)
      const success = Object.entries(records).map(
        ([key, record]) => ({ type: 'put', key, value: encodeRecord(record) }) as const,
      )
      service.state.transact({ compare: [], success, failure: [] })
      return service.connect()
    }
    const current = {
      from: 'gossip',
      to: 'etcd',
      phase: 'compare',
      startedAtMs: 1,
      phaseAtMs: 1,
      requestedBy: 'a',
      lives: [],
    }
    const source = storeWith({
      [keys.mode]: { mode: 'gossip', epoch: 2, current },
      [keys.modeAck('a', 1)]: {},
    })
    const backup = await settled(readSettings(source, keys))
    assert.deepEqual(
      backup.map(([key]) => key),
      [keys.mode],
    )

    const plan = async (records: Record<string, object>) => {
      const { writes, conflictingMode } = await settled(planSettings(storeWith(records), keys, backup))
      return [writes.map(({ value }) => value), conflictingMode]
    }
    assert.deepEqual(await plan({}), [[encodeRecord({ mode: 'etcd', epoch: 3 })], undefined])
    assert.deepEqual(await plan({ [keys.mode]: { mode: 'etcd', epoch: 1 } }), [[], undefined])
    assert.deepEqual(await plan({ [keys.mode]: { mode: 'gossip', epoch: 1 } }), [[], 'etcd'])
  })
})
