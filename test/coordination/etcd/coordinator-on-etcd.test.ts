import assert from 'node:assert/strict'
import { Coordinator } from '../../../coordination/coordinator.ts'
import { EtcdCoordinationStore } from '../../../coordination/etcd/etcd-coordination-store.ts'
import { FaultFreeMesh, type MeshTransport } from '../../support/simulated/fault-free-mesh.ts'
import type { NodeId } from '../../../core/ids.ts'
import { Timeline } from '../../../core/timeline.ts'
import { SystemClock } from '../../../src/system/system-clock.ts'
import { SystemRandom } from '../../../src/system/system-random.ts'
import { until } from '../../contract/harness.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../../support/private-etcd.ts'
import { plainHolder } from '../support/plain-holder.ts'
import { RecordingLogger } from '../support/recording-logger.ts'
import { plainClaim } from '../support/sim-cluster.ts'

interface RunningNode {
  readonly coordinator: Coordinator
  readonly transport: MeshTransport
  readonly store: EtcdCoordinationStore
  readonly holding: Set<string>
}

const clock = new SystemClock()
const time = { advance: (ms: number) => new Promise<void>(resolve => setTimeout(resolve, ms)) }

describe('Coordinator on a real etcd', function () {
  this.timeout(60_000)
  let etcd: PrivateEtcd
  let network: FaultFreeMesh
  const running: RunningNode[] = []

  before(async () => {
    etcd = await startPrivateEtcd()
    network = new FaultFreeMesh(clock)
  })
  after(async () => {
    for (const { coordinator, store } of running) {
      await coordinator.leave()
      await store.close()
    }
    await etcd.close()
  })

  async function start(nodeId: NodeId): Promise<RunningNode> {
    const logger = new RecordingLogger()
    const random = new SystemRandom()
    const store = await EtcdCoordinationStore.connect({
      endpoints: [etcd.url],
      clock,
      random,
      logger,
      timeoutMs: 1000,
    })
    const transport = network.transport(nodeId)
    const coordinator = new Coordinator(
      { store, transport, clock, timeline: new Timeline(clock), random, logger },
      {
        cluster: 'test',
        nodeId,
        leaseTtlMs: 3000,
        renewIntervalMs: 700,
        leaseMarginMs: 500,
        onOwnerLost: 'wait',
      },
    )
    const holding = new Set<string>()
    const setPeers = (): void =>
      transport.setMembers(coordinator.members.filter(member => member.nodeId !== nodeId))
    coordinator.ownership.serve(plainHolder(clientId => void holding.delete(clientId)))
    coordinator.addListener({ onMembersChanged: setPeers })
    const { peerId, addresses } = transport.self
    const incarnation = await coordinator.join({
      peerId,
      addresses,
      state: 'ready',
      version: '0.0.0',
      mqttAddress: '',
      adminUrl: '',
      startedAtMs: 0,
    })
    transport.start(nodeId, incarnation)
    setPeers()
    const node = { coordinator, transport, store, holding }
    running.push(node)
    return node
  }

  it('keeps one owner per session on two nodes, even through an etcd outage longer than the lease', async () => {
    const a = await start('a')
    const b = await start('b')
    await until(time, 'both are linked', () => a.transport.isUp('b') && b.transport.isUp('a'))
    await until(time, 'both see one leader', () => a.coordinator.leadership.leader !== undefined)
    assert.equal(a.coordinator.leadership.leader, 'a')

    const claim = async (node: RunningNode, clientId: string): Promise<boolean> => {
      const { status } = await node.coordinator.ownership.claim(plainClaim(clientId))
      if (status === 'claimed') node.holding.add(clientId)
      return status === 'claimed'
    }
    const clientIds = Array.from({ length: 50 }, (_, i) => `client/${i}`)
    await Promise.all(clientIds.flatMap(clientId => [claim(a, clientId), claim(b, clientId)]))
    for (const clientId of clientIds) {
      assert.equal(Number(a.holding.has(clientId)) + Number(b.holding.has(clientId)), 1, clientId)
    }
    assert.ok(await claim(b, 'moved'))
    assert.ok(await claim(a, 'moved'))
    assert.ok(!b.holding.has('moved'))

    await etcd.kill()
    // The outage outlasts the 3 s lease. Both nodes stay active through peer leases, because the mesh is intact.
    for (let waitedMs = 0; waitedMs < 5000; waitedMs += 50) {
      await time.advance(50)
      assert.ok(a.coordinator.mayAcknowledge() && b.coordinator.mayAcknowledge())
    }
    await etcd.restart()
    const areRegistered = async (): Promise<boolean> => {
      const { entries } = await a.store.range('/grapevine/test/members/')
      return entries.length === 2
    }
    for (
      const endMs = clock.now() + 20_000;
      !(await areRegistered().catch(() => false));
      await time.advance(50)
    ) {
      assert.ok(clock.now() < endMs, 'both are registered again')
    }
    assert.ok(a.holding.has('moved'))
    assert.ok(await claim(b, 'moved'))
    assert.ok(!a.holding.has('moved'))

    await a.coordinator.leave()
    await a.transport.close()
    await until(time, 'b leads', () => b.coordinator.leadership.leader === 'b')
    // So soon after an outage, `a` stays a member while its link is up or its peer lease lasts (PROTOCOL 3.6, 3.13).
    await until(time, 'b is alone', () => b.coordinator.members.length === 1, 20_000)
  })
})
