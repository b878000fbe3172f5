import assert from 'node:assert/strict'
import { createAdminServer, type AdminServer } from '../../src/admin/admin-server.ts'
import type { ClusterStatus, MemberStatus } from '../../src/schemas/admin/node-status.ts'
import { adminOptions, FakeMembers, FakeNode } from '../admin/fake-node.ts'
import { runCli } from './run-cli.ts'
import type { EtcdMemberStatus } from '../../src/schemas/admin/cluster.ts'

/** The ways in which a cluster of the nodes a and b departs from a healthy one. */
interface Fault {
  readonly notReady?: 'a' | 'b'
  readonly b?: Partial<MemberStatus>
  readonly isReplicaUnreported?: boolean
  readonly offline?: ClusterStatus['offline']
  readonly etcd?: EtcdMemberStatus['state']
}

const IN_SYNC = { at: 'a', behindSinceMs: null }
const LAGGING = { at: 'a', behindSinceMs: 1 }

function member(nodeId: string, self: boolean): MemberStatus {
  return {
    nodeId,
    self,
    incarnation: 1,
    state: 'ready',
    leader: false,
    linkUp: true,
    interestKnown: true,
    filters: 0,
    version: '1',
    mqttAddress: '',
    adminUrl: '',
    startedAtMs: 0,
    load: null,
    suspended: false,
    health: null,
    accessDiffers: false,
    replica: IN_SYNC,
  }
}

describe('grapevine status --wait', function () {
  this.timeout(60_000)
  const TOKEN = 'a-token-of-sufficient-length'
  const servers: AdminServer[] = []
  let fault: Fault = {}
  /** The number of status requests to node a that still see the fault. */
  let faultyPolls = 0

  before(async () => {
    const mesh = new FakeMembers()
    for (const nodeId of ['a', 'b']) {
      const source = new FakeNode()
      const base = source.clusterStatus()
      const report = source.healthReport()
      // Only status requests count as polls.
      source.healthReport = () => ({ ...report, nodeId })
      source.readiness = () => {
        if (nodeId === 'a' && faultyPolls-- === 0) fault = {}
        return [{ name: 'mesh', ok: fault.notReady !== nodeId, detail: 'no links' }]
      }
      source.clusterStatus = () => {
        const members = [member('a', nodeId === 'a'), { ...member('b', nodeId === 'b'), ...fault.b }]
        if (fault.isReplicaUnreported && nodeId === 'a') Reflect.deleteProperty(members[1]!, 'replica')
        return { ...base, nodeId, members, offline: fault.offline ?? [] }
      }
      const etcdStatus = () =>
        Promise.resolve({ members: [{ nodeId: 'b', url: '', state: fault.etcd ?? 'leader' }], warnings: [] })
      servers.push(
        await createAdminServer(adminOptions({ source, etcdStatus, token: TOKEN, others: mesh.of(nodeId) })),
      )
    }
  })
  after(() => Promise.all(servers.map(server => server.close())))

  const status = (...flags: string[]) =>
    runCli(['status', '--admin', servers[0]!.url, ...flags], { GRAPEVINE_ADMIN__TOKEN: `${TOKEN}\n` })

  /** A command that does not wait sends two status requests: one poll, and one for its output. */
  async function waitsFor(given: Fault, flags: string): Promise<boolean> {
    fault = given
    faultyPolls = 1
    const { code, stdout, stderr } = await status(...flags.split(' '))
    assert.equal(code, 0, stderr)
    assert.match(stdout, /as seen by a: ready/)
    return faultyPolls < -1
  }

  const cases: [title: string, Fault, waits: string, passes?: string][] = [
    ['the node to be ready', { notReady: 'a' }, '--wait'],
    ['enough nodes', { b: { state: 'joining' } }, '--wait --nodes 2', '--wait'],
    ['another node to be ready', { notReady: 'b' }, '--wait failover', '--wait'],
    ['a dead node that is still a member', { b: { linkUp: false } }, '--wait failover', '--wait'],
    [
      'a pending failover',
      { offline: [{ nodeId: 'c', replicaHost: 'a', isReplicaAvailable: true }] },
      '--wait failover',
    ],
    ['a running failover', { b: { promotedReplica: 'a' } }, '--wait failover'],
    ['a replica', { b: { replica: LAGGING } }, '--wait healthy', '--wait failover'],
    ['a second replica', { b: { replica: { ...IN_SYNC, replicas: [IN_SYNC, LAGGING] } } }, '--wait healthy'],
    ['the first report of a replica', { isReplicaUnreported: true }, '--wait healthy', '--wait failover'],
    ['an etcd voter', { etcd: 'learner' }, '--wait healthy', '--wait failover'],
  ]
  for (const [title, given, waits, passes] of cases)
    it(`waits for ${title} with ${waits}`, async () => {
      assert.equal(await waitsFor(given, waits), true)
      if (passes !== undefined) assert.equal(await waitsFor(given, passes), false)
    })

  it('retries a node that does not answer, and exits with 1 at the timeout', async () => {
    const stopped = await createAdminServer(adminOptions())
    await stopped.close()
    const { code, stdout, stderr } = await status('--wait', '--timeout', '1s', '--admin', stopped.url)
    assert.deepEqual([code, stdout], [1, ''])
    assert.match(stderr, /timed out after 1 s \(--timeout\) waiting for a response/)
  })

  it('fails at once on a wrong token or flag', async () => {
    assert.match(
      (await status('--wait', '--token', 'wrong')).stderr,
      /ADMIN_UNREACHABLE: .* valid admin token/,
    )
    for (const flags of [
      '--wait 30',
      '--timeout 5',
      '--nodes 3',
      '--wait --timeout soon',
      '--wait --nodes 0',
    ])
      assert.equal((await status(...flags.split(' '))).code, 2, flags)
  })
})
