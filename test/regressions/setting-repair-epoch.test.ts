import assert from 'node:assert/strict'
import { KeyValueState } from '../../coordination/embedded/key-value-state.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import type { BrokerNode } from '../../src/node/broker-node.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { ClusterWorld } from '../node/support/cluster-world.ts'

const rule = { name: 'drop', filters: ['x'], drop: true }
const queue = {
  name: 'jobs',
  filters: [],
  maxBytes: 1000,
  inflightMax: 1,
  ackTimeoutMs: 1000,
  attemptsMax: 1,
}

/** By the key that each change writes. */
const changes: Record<string, (features: BrokerNode['features']) => unknown> = {
  'queues/jobs': ({ queues }) => queues.declare(queue),
  'settings/rules': ({ rules }) => rules?.apply([rule]),
  'bans/client/x': ({ bans }) => bans.ban({ by: 'client', value: 'x', untilMs: undefined }),
}

/** Returns a function that restores the store. Like etcd's snapshots it keeps the leases, so only the revision reveals the restore. */
function snapshot({ service, clock, nodes }: ClusterWorld): () => void {
  const entries = service.state.range('')
  const state = new KeyValueState(entries, service.state.revision)
  return () => {
    for (const leaseId of new Set(entries.map(entry => entry.leaseId)))
      if (leaseId !== '0') state.grantLease(leaseId, 10_000, clock.now())
    service.replace(state)
    for (const node of nodes) node.breakStoreConnection()
  }
}

describe('a restore of etcd that loses a cluster setting', () => {
  for (const [name, change] of Object.entries(changes))
    for (const losesSession of [true, false])
      it(`raises the epoch before ${name} is repaired${losesSession ? ', and reclaims a lost session' : ''}`, async () => {
        const world = await ClusterWorld.start(1)
        world.compileRules = compileRules
        for (const node of world.nodes) node.crash('restarted with rules')
        // The leader's first sweep must end, because its reads would detect the restore before any repair.
        await world.clock.advance(120_000)
        const keys = coordinationKeys(world.cluster)
        const revisionOf = (key: string): number => world.service.state.range(key)[0]?.modRevision ?? 0
        const restore = snapshot(world)
        if (losesSession) await world.connect('device', 'node-1')
        change(world.node('node-0').broker!.features)
        await world.clock.advance(200)
        restore()
        await world.clock.advance(20_000)
        for (const { broker } of world.nodes) assert.equal(broker?.coordinator.epoch.current, 2)
        assert.ok(revisionOf(keys.root + name) > revisionOf(keys.epoch))
        assert.equal(revisionOf(keys.session('device')) > 0, losesSession)
      })
})
