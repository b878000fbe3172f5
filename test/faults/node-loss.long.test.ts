import { replicasInSync } from './replicas-in-sync.ts'
import { IdleSessions } from './idle-sessions.ts'
import { DEFAULT_SETTINGS, LoadedCluster } from './loaded-cluster.ts'
import { NetworkLab } from '../support/network-lab.ts'

/** Uses real broker processes and a real etcd, with the default lease and storage settings. */
describe('a cluster that permanently loses one broker after another, with its disk', function () {
  this.timeout(2_400_000)
  let cluster: LoadedCluster

  before(async function () {
    const missing = await NetworkLab.unavailableReason()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
  })

  beforeEach(async () => {
    cluster = await LoadedCluster.start({}, DEFAULT_SETTINGS)
  })

  afterEach(async function () {
    await cluster.close(this.currentTest?.state === 'failed')
  })

  it('loses no acknowledged message and duplicates none at QoS 2, with publishers that never pause @soak', async () => {
    await loseNodes(10, 10_000)
  })

  it('loses no acknowledged message and duplicates none at QoS 2, at 300 messages per second @soak', async () => {
    cluster.pace(300)
    await loseNodes(10, 10_000)
  })

  it('loses no acknowledged message and duplicates none at QoS 2, after a crash and a silent loss (no TCP close) @ci', async function () {
    this.timeout(300_000)
    cluster.pace(900)
    await loseNodes(2, 200)
  })

  /** Destroys and replaces a broker `deaths` times. Each broker also holds `idleSessions` offline sessions. */
  async function loseNodes(deaths: number, idleSessions: number): Promise<void> {
    const { lab, nodeIds } = cluster
    const away: number[] = []
    const idle = nodeIds.map(nodeId => new IdleSessions(nodeId, idleSessions))
    for (const [index, sessions] of idle.entries()) await sessions.begin(lab.node(`n${index}`).mqtt)
    await cluster.connectAll()
    for (let death = 0; death < deaths; death++) {
      await cluster.progress()
      await replicasInSync(lab, nodeIds)
      const index = death % nodeIds.length
      const nodeId = nodeIds[index] as string
      // Every other loss is silent: the network is cut first, because a lost machine does not close its connections.
      const isSilent = death % 2 === 1
      const others = ['etcd', ...nodeIds.filter(other => other !== nodeId)]
      if (isSilent) for (const other of others) await lab.network.cut(nodeId, other)
      await cluster.kill(nodeId)
      const diedMs = performance.now()
      await lab.destroyDisk(nodeId)
      const next = `n${(index + 1) % nodeIds.length}`
      const sessions = idle[index] as IdleSessions
      await Promise.all([
        sessions.resume(lab.node(next).mqtt, 1).then(() => away.push(performance.now() - diedMs)),
        cluster.connectAll(client => (client % 3 === index ? next : `n${client % 3}`)),
      ])
      console.log(
        `      death ${death + 1}: a session is served after ${seconds(away.at(-1))} s, all the load after ${seconds(performance.now() - diedMs)} s`,
      )
      await cluster.progress()
      if (isSilent) for (const other of others) await lab.network.heal(nodeId, other)
      await lab.startNode(nodeId)
      await cluster.connectAll()
      await sessions.resume(lab.node(nodeId).mqtt)
    }
    await cluster.assertDeliveries({ isOrderKept: false })
    away.sort((a, b) => a - b)
    console.log(
      `      ${cluster.acknowledged()} messages; median ${seconds(away[deaths / 2])} s, longest ${seconds(away.at(-1))} s`,
    )
  }
})

function seconds(ms = NaN): string {
  return (ms / 1000).toFixed(1)
}
