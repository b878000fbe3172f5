import assert from 'node:assert/strict'
import { createAdminServer, type AdminServer, type AdminServerOptions } from '../../src/admin/admin-server.ts'
import type { DrainStatusView } from '../../src/schemas/admin/drain.ts'
import type { SessionPageView } from '../../src/schemas/admin/sessions.ts'
import type { StatsView } from '../../src/schemas/admin/stats.ts'
import type { ClusterStatusView, NodeStatusView } from '../../src/schemas/admin/status.ts'
import { renderStatus } from '../../cli/views/status-view.ts'
import { renderSessions } from '../../cli/views/sessions-view.ts'
import { adminOptions, FakeControl, FakeMembers, FakeNode, idle } from './fake-node.ts'
import type { LeaderView } from '../../src/schemas/admin/cluster.ts'

const WORKERS = ['edge', 'edge.w1']

describe('admin responses of a node with two workers', () => {
  const servers: AdminServer[] = []
  let members: FakeMembers
  let url: string

  async function start(nodeId: string, options: Partial<AdminServerOptions> = {}): Promise<string> {
    class Worker extends FakeNode {
      override clusterStatus() {
        return { ...super.clusterStatus(), nodeId }
      }
    }
    const own = { source: new Worker(), others: members.of(nodeId), workers: WORKERS }
    const server = await createAdminServer(adminOptions({ ...own, ...options }))
    servers.push(server)
    return server.url
  }
  const get = async <T>(path: string): Promise<T> => (await (await fetch(url + path)).json()) as T

  beforeEach(async () => {
    members = new FakeMembers()
    url = await start('edge')
  })

  afterEach(async () => {
    await Promise.all(servers.splice(0).map(server => server.close()))
  })

  it('name a slow worker on every page of the session list', async () => {
    members.of('edge.w1').serve(() => new Promise(() => undefined))
    const first = await get<SessionPageView>('/api/v1/sessions')
    assert.deepEqual([first.sessions.length, first.unresponsive], [1, ['edge.w1']])
    const last = await get<SessionPageView>(`/api/v1/sessions?next=${first.next}`)
    assert.deepEqual([last.next, last.unresponsive], [null, ['edge.w1']])
    assert.match(renderSessions(last, 0), /the list is incomplete: edge\.w1 did not respond/)
  })

  it('name a worker that fails after the first page', async () => {
    await start('edge.w1')
    const first = await get<SessionPageView>('/api/v1/sessions')
    assert.deepEqual([first.sessions.length, first.unresponsive], [2, undefined])
    members.of('edge.w1').serve(() => Promise.reject(new Error('the worker has ended')))
    assert.deepEqual((await get<SessionPageView>(`/api/v1/sessions?next=${first.next}`)).unresponsive, [
      'edge.w1',
    ])
  })

  it('return 404 for a session-list cursor that any one worker does not know, instead of omitting sessions', async () => {
    await start('edge.w1')
    for (const next of ['page-2~evicted', 'made-up', 'a~b~c'])
      assert.equal((await fetch(`${url}/api/v1/sessions?next=${next}`)).status, 404, next)
  })

  it('name an unreachable worker in every merged response', async () => {
    for (const path of [
      'sessions/x',
      'history?clientId=x',
      'topics',
      'stats',
      'queues',
      'refusals',
      'sorted-sessions',
    ])
      assert.deepEqual((await get<StatsView>(`/api/v1/${path}`)).unresponsive, ['edge.w1'], path)
  })

  it('name an unreachable worker in the cluster and node status', async () => {
    assert.deepEqual((await get<ClusterStatusView>('/cluster/status')).unresponsive, ['edge.w1'])
    const status = await get<NodeStatusView>('/api/v1/status')
    assert.match(renderStatus(status, 0), /these counts are incomplete: edge\.w1 did not respond/)
    await start('edge.w1')
    assert.equal((await get<NodeStatusView>('/api/v1/status')).cluster.unresponsive, undefined)
  })

  it('report an unreachable worker as down in the metrics', async () => {
    const samples = async (): Promise<unknown> =>
      (await (await fetch(`${url}/metrics`)).text()).match(/^grapevine_worker_up.*/gm)
    const up = (worker: number, value: number): string => `grapevine_worker_up{worker="${worker}"} ${value}`
    assert.deepEqual(await samples(), [up(0, 1), up(1, 0)])
    await start('edge.w1')
    assert.deepEqual(await samples(), [up(0, 1), up(1, 1)])
  })

  it('include the census and the duties of a leader that is not the first worker', async () => {
    const [follower, leader] = [new FakeControl(), new FakeControl()]
    const duties = leader.leaderDuties()
    follower.census = () => undefined
    follower.leaderDuties = () => ({ ...duties, willsPublished: 1 })
    leader.census = () => ({
      sessionsOfNode: new Map([['edge', 7]]),
      countedAtMs: 1,
      store: undefined,
      dead: [],
    })
    leader.leaderDuties = () => ({ ...duties, willsPublished: 2 })
    url = await start('edge', { control: follower })
    await start('edge.w1', { control: leader })
    const view = await get<LeaderView>('/api/v1/leader')
    assert.deepEqual(
      [view.census?.sessions, view.duties.willsPublished],
      [[{ nodeId: 'edge', sessions: 7 }], 3],
    )
  })

  it('do not report the node as drained while one worker is unreachable', async () => {
    const control = new FakeControl()
    control.drainStatus = () => ({ ...idle, state: 'drained' })
    url = await start('edge', { control })
    const { state, waitingFor } = await get<DrainStatusView>('/api/v1/drain')
    assert.deepEqual([state, waitingFor], ['draining', 'a response from edge.w1'])
  })
})
