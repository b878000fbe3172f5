import assert from 'node:assert/strict'
import { AdminClient } from '../../cli/admin/admin-client.ts'
import { fetchHealth } from '../../cli/admin/fetch-health.ts'
import type { QueueDeclaration, QueueStatus } from '../../core/ports/queues.ts'
import { sumCounters } from '../../core/queues/queue-partitions.ts'
import { createAdminServer, type AdminServer, type AdminServerOptions } from '../../src/admin/admin-server.ts'
import { clusterWarnings } from '../../src/health/cluster-warnings.ts'
import { LoadShedder } from '../../src/node/load-shedder.ts'
import { brokerFindings } from '../../src/node/operator/broker-findings.ts'
import type { HealthView } from '../../src/schemas/admin/health.ts'
import type { ClusterStatus, MemberStatus } from '../../src/schemas/admin/node-status.ts'
import { adminOptions, FakeMembers, FakeNode } from '../admin/fake-node.ts'

const NO_LEASE = {
  name: 'coordination',
  ok: true,
  warns: true,
  kind: 'etcd-unreachable',
  detail: 'no lease',
} as const
const STALLED = { name: 'storage', ok: false, kind: 'disk-stalled', detail: 'stalled' } as const

function memberOf(nodeId: string): MemberStatus {
  return {
    nodeId,
    incarnation: 1,
    state: 'ready',
    leader: false,
    self: false,
    linkUp: true,
    interestKnown: true,
    filters: 0,
    version: '',
    mqttAddress: '',
    adminUrl: '',
    startedAtMs: 0,
    load: null,
    suspended: false,
    health: null,
    accessDiffers: false,
  }
}

class Node extends FakeNode {
  nodeId = 'a'
  members = ['a', 'b'].map(memberOf)
  statusReads = 0

  override clusterStatus(): ClusterStatus {
    this.statusReads++
    return { ...super.clusterStatus(), nodeId: this.nodeId, members: this.members }
  }
}

describe('GET /api/v1/health', () => {
  const servers: AdminServer[] = []
  let mesh: FakeMembers

  async function start(nodeId: string, options: Partial<AdminServerOptions> = {}): Promise<Node> {
    const source = Object.assign(new Node(), { nodeId })
    const queues = { ...adminOptions({}).queues, declared: () => [] }
    servers.push(
      await createAdminServer(adminOptions({ source, queues, others: mesh.of(nodeId), ...options })),
    )
    return source
  }
  const health = async () => (await (await fetch(`${servers[0]!.url}/api/v1/health`)).json()) as HealthView
  const listed = async () => (await health()).warnings.map(({ kind, nodes }) => `${kind} ${nodes.join()}`)

  beforeEach(() => (mesh = new FakeMembers()))
  afterEach(() => Promise.all(servers.splice(0).map(server => server.close())))

  it('is reported by the CLI with its error if it fails', async () => {
    const declared = () => assert.fail('the queues cannot be listed')
    await start('a', { queues: { ...adminOptions({}).queues, declared } })
    const { warnings, connectorsError } = await fetchHealth(new AdminClient(servers[0]!.url, undefined))
    assert.ok(connectorsError)
    assert.deepEqual(
      warnings.map(({ message }) => message),
      [`a: cannot report the health of the cluster: ${connectorsError}`],
    )
  })

  it('covers every worker of another node, and sums their clients', async () => {
    const workers = ['b', 'b.w1']
    const [a, b] = [await start('a'), await start('b', { workers })]
    assert.deepEqual(await listed(), ['node-unresponsive b.w1'])
    assert.equal((await health()).nodes.length, 1)
    const worker = await start('b.w1', { workers })
    assert.deepEqual(await listed(), [])
    assert.deepEqual((await health()).nodes[1], { nodeId: 'b', connections: 2, sessions: 4 })
    a.checks = b.checks = [NO_LEASE]
    worker.checks = [NO_LEASE, STALLED]
    assert.deepEqual(await listed(), ['etcd-unreachable a,b', 'disk-stalled b'])
  })

  it('names a silent node, with the shortage that it last reported', async () => {
    const a = await start('a')
    a.members = [memberOf('a'), { ...memberOf('b'), linkUp: false, health: 'disk full' }]
    assert.deepEqual(await listed(), ['node-unresponsive b', 'shortage b', 'link-down a'])
    a.members[1] = { ...memberOf('b'), health: 'no write completes', isDiskStalled: true }
    assert.deepEqual(await listed(), ['node-unresponsive b', 'disk-stalled b'])
  })

  it('sends one request to each of 200 nodes, and combines their warnings', async () => {
    const a = await start('a')
    a.members = Array.from({ length: 200 }, (_, index) => memberOf(`n${100 + index}`))
    let requests = 0
    for (const { nodeId } of a.members)
      mesh.of(nodeId).serve(async () => {
        requests++
        const report = {
          nodeId,
          connections: 0,
          sessions: 0,
          findings: [{ kind: 'overload', detail: 'busy' }],
        }
        return Buffer.from(JSON.stringify({ status: 200, body: JSON.stringify(report) }))
      })
    a.statusReads = 0
    const messages = (await health()).warnings.map(({ message }) => message)
    assert.deepEqual([requests, messages], [200, ['n100, n101, n102, n103, n104 and 195 more: busy']])
    assert.ok(a.statusReads < 10, `${a.statusReads} reads of the member list`)
  })

  it('reports a managed etcd that has lost a member or its quorum', async () => {
    let states: ('leader' | 'unreachable' | 'no-quorum')[] = ['leader', 'unreachable']
    const members = () => states.map((state, index) => ({ nodeId: `v${index}`, url: '', state }))
    await start('a', { etcdStatus: async () => ({ members: members(), warnings: [] }) })
    await start('b')
    assert.deepEqual(await listed(), ['etcd-member-down v1'])
    states = ['no-quorum', 'unreachable']
    assert.deepEqual(await listed(), ['etcd-no-quorum v0,v1'])
  })

  it('attributes a replica that was set aside to its host, once', async () => {
    for (const id of ['a', 'b'])
      await start(id, {
        warnings: () => [{ name: 'replica', kind: 'replica-set-aside', detail: 'b has set aside' }],
      })
    assert.deepEqual(await listed(), ['replica-set-aside b'])
  })

  it('reports a lagging replica that its node could not record in etcd', async () => {
    const [a, b] = [await start('a'), await start('b')]
    a.members = [memberOf('a'), { ...memberOf('b'), replica: { at: 'a', behindSinceMs: null } }]
    b.members = [memberOf('a'), { ...memberOf('b'), self: true, replica: { at: 'a', behindSinceMs: 1 } }]
    assert.deepEqual(await listed(), ['replica-lagging b'])
  })

  it('names a queue without a consumer, whichever worker owns it', async () => {
    const declared = () => ['mail', 'orders'].map(name => ({ name }) as QueueDeclaration)
    const consumer = { clientId: 'c', nodeId: 'a', inflight: 0, isSilent: false, isReader: false }
    const owning = (name: string, consumers: QueueStatus['consumers']) => {
      const counts = { messages: 1, bytes: 1, inflight: 0, again: 0, parked: 0, ...sumCounters([]) }
      const status = { ...counts, name, consumers, nodeId: 'a', oldestMs: 1, isRouted: true, revision: 0 }
      return { ...adminOptions({}).queues, declared, here: () => [status] }
    }
    const workers = ['b', 'b.w1']
    await start('a', { queues: owning('mail', [consumer]) })
    await start('b', { workers, queues: owning('mail', [consumer]) })
    await start('b.w1', { workers, queues: owning('orders', []) })
    const { warnings } = await health()
    assert.deepEqual(
      warnings.map(({ kind, queues }) => [kind, queues]),
      [['queue-unconsumed', ['orders']]],
    )
  })

  it('keeps the text of a kind from a later version', () => {
    const report = { nodeId: 'b', connections: 0, sessions: 0, findings: [{ kind: 'new', detail: 'text' }] }
    assert.equal(
      clusterWarnings({ cluster: new Node().clusterStatus(), reports: [report] })[0]?.message,
      'b: text',
    )
  })
})

describe('The findings of a broker', () => {
  function kinds(isTroubled: boolean, memberCount: number, shedding?: LoadShedder): string[] {
    const ports = {
      shedding,
      storeSize: { isNearQuota: () => isTroubled },
      admission: { isOverloaded: isTroubled },
    }
    const mode = { status: () => ({ paused: isTroubled ? 'quota' : undefined }) }
    const coordinator = {
      mode,
      members: Array.from({ length: memberCount }, () => ({})),
      refusedMembers: [],
      peerLeases: { unfenced: { needsFence: false } },
    }
    return brokerFindings(ports as never, coordinator as never).map(({ kind }) => kind)
  }

  it('cover a constantly delayed event loop, but not a single stall', () => {
    let nowMs = 0
    let sample = (): void => undefined
    const shedder = new LoadShedder({
      now: () => nowMs,
      repeat: (_, callback) => {
        sample = callback
        return { cancel: () => undefined }
      },
    })
    const after = (turns: number, turnMs: number): string[] => {
      for (let turn = 0; turn < turns; turn++) {
        nowMs += turnMs
        sample()
      }
      return kinds(false, 1, shedder)
    }
    assert.deepEqual(
      [after(1, 10_000), after(20, 200), after(1, 50), after(20, 50)],
      [[], ['overload'], ['overload'], []],
    )
  })

  it('cover the quota, overload and more members than are supported', () => {
    assert.deepEqual(kinds(false, 320), [])
    assert.deepEqual(kinds(true, 321), ['etcd-quota', 'etcd-writes-paused', 'overload', 'configuration'])
  })
})
