import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import type { ClusterStatusView } from '../../src/schemas/admin/status.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { labPorts } from './cluster-lab.ts'
import { IdleSessions } from './idle-sessions.ts'
import { DEFAULT_SETTINGS, LoadedCluster } from './loaded-cluster.ts'

const NODE_IDS = ['n0', 'n1', 'n2', 'n3', 'n4']
const LOST = ['n2', 'n0']

/** Drops all inbound traffic except for the lab's mesh port and the range in the manual's port table. Clients connect over loopback. */
function firewallRules(): string {
  const manual = readFileSync(new URL('../../docs/operate/DEPLOY.md', import.meta.url), 'utf8')
  const range = /^\| (\d+-\d+) +\| promoted replicas/m.exec(manual)?.[1]
  assert.ok(range !== undefined)
  return `table inet firewall {
    chain input {
      type filter hook input priority 0; policy drop;
      iif lo accept
      ct state established,related accept
      tcp dport { ${labPorts.mesh}, ${range} } accept
    }
  }`
}

describe('five brokers whose firewalls allow only the documented ports', function () {
  this.timeout(600_000)
  let cluster: LoadedCluster

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
  })

  beforeEach(async () => {
    // The long lag limit keeps a slow machine from dropping a replica just before the losses.
    const sessions = { replicationFactor: 3, inSyncReplicasMin: 2, replicaLagMsMax: 10_000 }
    cluster = await LoadedCluster.start(
      { lateNodes: LOST },
      { ...DEFAULT_SETTINGS, sessions },
      NODE_IDS.length,
    )
    for (const nodeId of NODE_IDS) assert.equal(await run('nft', nodeId, firewallRules()), 0)
  })

  afterEach(async function () {
    await cluster.close(this.currentTest?.state === 'failed')
  })

  it('complete two simultaneous failovers on different hosts, and lose no acknowledged message', async () => {
    const { lab } = cluster
    const idle = LOST.map(nodeId => new IdleSessions(nodeId, 100))
    for (const [index, nodeId] of LOST.entries()) await idle[index]?.begin(lab.node(nodeId).mqtt)
    cluster.pace(100)
    await cluster.connectAll()
    await cluster.progress()
    await lab.until('the nodes to be lost have in-sync replicas on four different hosts', async () => {
      return new Set((await Promise.all(LOST.map(inSyncHostsOf))).flat()).size === 4
    })

    await Promise.all(LOST.map(nodeId => lab.kill(nodeId)))
    await Promise.all(LOST.map(nodeId => lab.destroyDisk(nodeId)))

    const completed = /"node":"(\w+)".*"event":"failover.complete"/g
    const hosts = new Set<string | undefined>()
    const haveBothCompleted = (): boolean => {
      for (const [, host] of lab.output.matchAll(completed)) hosts.add(host)
      return hosts.size === 2
    }
    await lab.until('two hosts have completed a failover', haveBothCompleted, 180_000)
    const survivors = NODE_IDS.filter(nodeId => !LOST.includes(nodeId))
    await cluster.connectAll(index => survivors[index] as string)
    await cluster.progress()
    await cluster.assertDeliveries({ isOrderKept: false })
    for (const sessions of idle) await sessions.resume(lab.node(survivors[0] as string).mqtt)
  })

  function run(program: string, nodeId: string, argument: string): Promise<number | null> {
    return cluster.lab.run(nodeId, [program, argument])
  }

  async function inSyncHostsOf(nodeId: string): Promise<string[]> {
    const { body } = await cluster.lab.get(nodeId, '/api/v1/status')
    if (body === '') return []
    const { members } = (JSON.parse(body) as { cluster: ClusterStatusView }).cluster
    const replicas = members.find(({ self }) => self)?.replica?.replicas ?? []
    return replicas.flatMap(({ at, behindSinceMs }) => (at !== null && behindSinceMs === null ? [at] : []))
  }
})
