import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parse } from 'yaml'
import { countFailovers } from '../../bench/live-fleet/fleet-brokers.ts'
import { LiveFleet } from '../../bench/live-fleet/live-fleet.ts'
import { countStoredOnline } from '../../bench/live-fleet/measure-live-fleet.ts'
import { createCertificate } from '../../bench/peers/certificate.ts'
import { percentile } from '../../bench/report/statistics.ts'
import { type Scope, scoped } from '../../bench/scope.ts'
import { releasedSoftware } from '../compat/released-software.ts'
import { lastRelease } from '../compat/released.ts'
import { NODES, ProcessCluster } from './process-cluster.ts'

const DEVICES = Number(process.env['DEVICES'] ?? 9000)
const THIS_TREE = join(import.meta.dirname, '../..')
/** Covers the propagation of subscriptions, and the two health checks after which HAProxy uses a node. */
const SETTLE_MS = 5000

const print = (line: string): void => console.log(`      ${line}`)

/** The session settings of the Helm chart in `software`, as flags. */
async function chartFlags(software = THIS_TREE): Promise<Record<string, string>> {
  const values = await readFile(join(software, 'deploy/helm/grapevine/values.yaml'), 'utf8')
  const { config } = parse(values) as { config: { sessions: object } }
  return Object.fromEntries(
    Object.entries(config.sessions).map(([key, value]) => [`sessions.${key}`, String(value)]),
  )
}

describe(`three nodes with two workers behind HAProxy, with ${DEVICES} devices over TLS @soak`, function () {
  this.timeout(1_800_000)
  let cluster: ProcessCluster

  afterEach(function () {
    return cluster.close(this.currentTest?.state === 'failed')
  })

  /** Starts the nodes from `software`, restarts each from this tree, and asserts that nothing is lost. */
  async function restartEach(scope: Scope, software?: string) {
    const { certFile, keyFile } = createCertificate(scope.directory)
    cluster = await ProcessCluster.create({
      'node.workers': '2',
      'mqtt.tls.host': '127.0.0.1',
      'mqtt.tls.certFile': certFile,
      'mqtt.tls.keyFile': keyFile,
      'mqtt.proxyProtocol': '127.0.0.1',
    })
    const firstFlags = await chartFlags(software)
    await Promise.all(NODES.map(index => cluster.start(index, software, firstFlags)))
    await cluster.untilHealthy()
    await cluster.startBalancer()

    const brokers = [{ port: cluster.balancerTlsPort, certFile, keyExchange: 'X25519' } as const]
    const fleet = new LiveFleet(
      { ...scope, progress: print },
      { devices: DEVICES, cleanSession: false, concurrent: 300, brokers, backendBrokers: brokers },
    )
    await fleet.connect(() => sleep(SETTLE_MS))
    const tallies = []
    for (const index of NODES) {
      await fleet.interrupt({ brokers }, async () => {
        await cluster.node(index).stop()
        await cluster.start(index, undefined, await chartFlags())
        await cluster.untilHealthy()
        await sleep(SETTLE_MS)
      })
      const tally = await fleet.tally()
      const seconds = (percent: number) => (percentile(tally.outagesMs, percent) / 1000).toFixed(1)
      print(
        `node-${index}: ${tally.outagesMs.length} devices, outage p50 ${seconds(50)} s, p99 ${seconds(99)} s, ` +
          `${tally.timeouts} timeouts, ${tally.disconnectedTwice} disconnected twice, ${countFailovers(cluster.logs)} failovers so far`,
      )
      assert.notEqual(tally.disconnects, 0, 'the node had no devices')
      tallies.push(tally)
    }
    assert.deepEqual(await fleet.losses(), [])
    assert.equal(await countStoredOnline(brokers, DEVICES), DEVICES)
    return tallies
  }

  const placement = { cores: null, signal: new AbortController().signal }

  it('restart in turn without a loss, a failover or a second disconnect', async () => {
    const tallies = await scoped(placement, restartEach)
    assert.equal(countFailovers(cluster.logs), 0)
    assert.deepEqual(
      tallies.map(({ disconnectedTwice }) => disconnectedTwice),
      [0, 0, 0],
    )
  })

  it('upgrade in turn from the last release without a loss', async () => {
    const software = await releasedSoftware((await lastRelease()).commit)
    await scoped(placement, scope => restartEach(scope, software))
  })
})
