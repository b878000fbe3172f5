import { copiesCount } from './copies-count.ts'
import { IdleSessions } from './idle-sessions.ts'
import { LoadedCluster } from './loaded-cluster.ts'
import { NetworkLab } from '../support/network-lab.ts'

const DEATHS = 10
/** Of each broker, beside those of the load. */
const SESSIONS = 10_000

/** Real processes and a real etcd, leases and storage as by default, persistent publishers at QoS 1 and 2, and subscribers. */
describe('a cluster whose brokers die for ever, one after the other, with their disks', function () {
  this.timeout(2_400_000)
  let cluster: LoadedCluster

  before(async function () {
    const missing = await NetworkLab.whyNot()
    if (missing !== undefined) {
      console.warn(`      ${missing}`)
      this.skip()
    }
  })

  beforeEach(async () => {
    cluster = await LoadedCluster.start({}, { sessions: { copies: 2 }, coordination: {}, storage: {} })
  })

  afterEach(async function () {
    await cluster.close(this.currentTest?.state === 'failed')
  })

  it(
    'loses no message that was acknowledged, and doubles none at QoS 2, with publishers that never pause',
    burnInTurn,
  )

  it('loses and doubles none at 300 messages a second', async () => {
    const pace = setInterval(() => {
      for (const publisher of cluster.publishers) publisher.allow(5)
    }, 100)
    await burnInTurn().finally(() => clearInterval(pace))
  })

  async function burnInTurn(): Promise<void> {
    const { lab, nodeIds } = cluster
    const away: number[] = []
    const idle = nodeIds.map(nodeId => new IdleSessions(nodeId, SESSIONS))
    for (const [index, sessions] of idle.entries()) await sessions.begin(lab.node(`n${index}`).mqtt)
    await cluster.connectAll()
    for (let death = 0; death < DEATHS; death++) {
      await cluster.progress()
      await copiesCount(lab, nodeIds)
      const index = death % nodeIds.length
      const nodeId = nodeIds[index] as string
      // A machine that is lost closes no connection.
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
    await cluster.judge({ isOrderKept: false })
    away.sort((a, b) => a - b)
    console.log(
      `      ${cluster.acknowledged()} messages; median ${seconds(away[DEATHS / 2])} s, longest ${seconds(away.at(-1))} s`,
    )
  }
})

function seconds(ms = NaN): string {
  return (ms / 1000).toFixed(1)
}
