import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { resume } from '../data-tools/sample-data.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import type { RawClient } from '../support/raw-client.ts'
import { releasedSoftware } from './released-software.ts'
import { readRelease } from './released.ts'
import { eventually } from '../support/polling.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { processTree, untilGone } from '../support/process-tree.ts'

describe('presence events in a cluster where one node runs the older release cd82b21', function () {
  this.timeout(600_000)
  let directory: string
  let etcd: PrivateEtcd
  const nodes: BrokerProcess[] = []

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-presence-'))
    etcd = await startPrivateEtcd()
  })
  after(async () => {
    const processes = nodes.flatMap(({ pid }) => processTree(pid))
    await Promise.all(nodes.map(node => node.stop('SIGKILL')))
    await untilGone(processes)
    await etcd.close()
    await rm(directory, { recursive: true })
  })

  function start(id: string, flags: Record<string, string>, program?: string): Promise<BrokerProcess> {
    const all = {
      ...{ 'node.id': id, 'mesh.host': '127.0.0.1', 'mesh.port': '0', 'sessions.standInAfterMs': '600000' },
      ...{ 'coordination.store': 'etcd', 'coordination.etcd.endpoints': etcd.url },
      ...{ 'coordination.leaseTtlMs': '10000', ...strictBarrierFlags, ...flags },
    }
    const node = BrokerProcess.withFlags(join(directory, id), all, program === undefined ? {} : { program })
    nodes.push(node)
    return node.untilReady()
  }

  async function nextEvent(watcher: RawClient): Promise<string> {
    const { topic, payload, messageId = 0 } = await eventually(() => watcher.take('publish'))
    watcher.send({ cmd: 'puback', messageId })
    const { reason = '' } = JSON.parse(String(payload)) as { reason?: string }
    return `${topic.replace('$SYS/brokers/', '')} ${reason}`.trim()
  }

  it('reach a subscriber on the old node, for the clients of the new node only', async () => {
    const software = await releasedSoftware((await readRelease('cd82b21')).commit)
    // With a replica on the old node, the crash would end in a failover there, and that release publishes no presence events.
    const startNew = (): Promise<BrokerProcess> =>
      start('new', { 'mqtt.presenceEvents': 'true', 'sessions.replicationFactor': '1' })
    const old = await start('old', {}, join(software, 'bin/grapevine.js'))
    const current = await startNew()
    const { client: watcher } = await resume(old, 'watcher')
    await watcher.subscribe('$SYS/brokers/#', { qos: 1 })

    await resume(current, 'roamer')
    assert.equal(await nextEvent(watcher), 'new/clients/roamer/connected')
    await resume(old, 'roamer')
    assert.equal(await nextEvent(watcher), 'new/clients/roamer/disconnected takenover')
    await resume(current, 'roamer')
    assert.equal(await nextEvent(watcher), 'new/clients/roamer/connected')

    await current.stop('SIGKILL')
    await startNew()
    assert.equal(await nextEvent(watcher), 'new/reset')
    assert.equal(await nextEvent(watcher), 'new/clients/roamer/disconnected node_down')
  })
})
