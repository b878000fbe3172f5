import assert from 'node:assert/strict'
import { dumpEtcd } from '../compat/etcd-dump.ts'
import { releasedSoftware } from '../compat/released-software.ts'
import { lastRelease } from '../compat/released.ts'
import { polling } from '../support/polling.ts'
import { ProcessCluster } from './process-cluster.ts'
import { StatusFleet } from './status-fleet.ts'

const VERSIONS = ['old', 'new'] as const
const { eventually } = polling({ timeoutMs: 180_000, intervalMs: 500 })

describe('A cluster mixed with the latest release publishes every will and leaves no will key @soak', function () {
  this.timeout(900_000)
  let cluster: ProcessCluster
  let fleet: StatusFleet

  beforeEach(async () => {
    fleet = new StatusFleet()
    cluster = await ProcessCluster.create()
  })

  afterEach(async function () {
    fleet.close()
    await cluster.close(this.currentTest?.state === 'failed')
  })

  async function willKeys(): Promise<string[]> {
    const { keys } = await dumpEtcd(cluster.etcd.url)
    return keys.map(({ key }) => key).filter(key => /\/(wills|firing)\//.test(key))
  }

  async function assertFirstNodeLeads(): Promise<void> {
    assert.partialDeepStrictEqual(await cluster.node(0).ask('/cluster/status'), { leader: 'node-0' })
  }

  for (const leader of VERSIONS)
    for (const killed of VERSIONS)
      for (const host of VERSIONS) {
        if (leader === killed && killed === host) continue
        it(`leader ${leader}, killed node ${killed}, replica host ${host}`, async () => {
          const software = { old: await releasedSoftware((await lastRelease()).commit), new: undefined }
          await cluster.start(0, software[leader])
          await eventually(assertFirstNodeLeads)
          await cluster.start(2, software[host])
          await cluster.start(1, software[killed])
          await cluster.untilHealthy()
          fleet.addSubscribers(cluster.node(0).mqttPort, 2)
          await fleet.verify(cluster.runningPorts, 'before the devices connect')
          fleet.addMqttJs(cluster.node(1).mqttPort, 20, 'leaver')
          await fleet.verify(cluster.runningPorts, 'before the crash')
          await eventually(async () =>
            assert.partialDeepStrictEqual(await cluster.node(1).ask('/cluster/status'), {
              leader: 'node-0',
              members: [{ nodeId: 'node-1', replica: { at: 'node-2', behindSinceMs: null } }],
            }),
          )

          fleet.stopLeaverRetries()
          await cluster.kill([1])
          fleet.dropLeavers()

          await cluster.cli(0, 'status', '--wait', 'failover', '--timeout', '5m')
          await fleet.verify(cluster.runningPorts, 'after the failover')
          await eventually(async () => assert.deepEqual(await willKeys(), []))
        })
      }
})
