import assert from 'node:assert/strict'
import { globSync, statSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { grapevine, runCli } from '../cli/run-cli.ts'
import { BrokerProcess, strictBarrierFlags } from '../support/broker-process.ts'
import { eventually } from '../support/polling.ts'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { dumpEtcd } from './etcd-dump.ts'
import { resume } from './expected-data.ts'
import { releasedSoftware } from './released-software.ts'

const NODE_IDS = ['a', 'b']

describe('a cluster of release 0.6.0, which cannot mix with this version', function () {
  this.timeout(300_000)
  let directory: string
  let etcd: PrivateEtcd
  let released: string
  const nodes = new Map<string, BrokerProcess>()
  const node = (id: string): BrokerProcess => nodes.get(id) ?? assert.fail(`${id} was not started`)

  function launch(id: string, program = grapevine): BrokerProcess {
    const flags = {
      ...strictBarrierFlags,
      'node.id': id,
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      // Each session stays on its node's disk.
      'sessions.drainTimeoutMs': '0',
      'sessions.failoverAfterMs': '600000',
    }
    nodes.set(id, BrokerProcess.withFlags(join(directory, id), flags, { program }))
    return node(id)
  }

  beforeEach(async () => {
    released = join(await releasedSoftware('f71a6dc'), 'bin/grapevine.js')
    directory = await mkdtemp(join(tmpdir(), 'grapevine-unsupported-'))
    etcd = await startPrivateEtcd()
    await Promise.all(NODE_IDS.map(id => launch(id, released).untilReady()))
    for (const id of NODE_IDS) {
      const { client } = await resume(node(id).mqttPort, `device-${id}`)
      await client.subscribe('commands', { qos: 1 })
      await client.disconnect()
    }
    await publish('before')
  })

  afterEach(async function () {
    if (this.currentTest?.state === 'failed') for (const { output } of nodes.values()) console.error(output)
    await Promise.all(NODE_IDS.map(id => node(id).stop('SIGKILL')))
    await etcd.close()
    await rm(directory, { recursive: true, force: true })
  })

  async function publish(payload: string): Promise<void> {
    const { client } = await resume(node('a').mqttPort, 'publisher')
    await client.publishThrough('commands', payload, { qos: 1 })
    await client.disconnect()
  }

  async function assertQueued(...payloads: string[]): Promise<void> {
    for (const id of NODE_IDS) {
      const { client, isPresent } = await resume(node(id).mqttPort, `device-${id}`)
      assert.equal(isPresent, true, id)
      for (const payload of payloads) assert.equal(String((await client.take('publish')).payload), payload)
      await client.drop()
    }
  }

  /** Returns the modification times of the node's files, and the etcd records that a start rewrites. */
  async function dataOf(id: string): Promise<unknown> {
    const files = globSync(join(directory, id, '**')).map(file => [file, statSync(file).mtimeMs])
    const records = (await dumpEtcd(etcd.url)).keys.filter(({ key }) => key.endsWith(`/${id}`))
    assert.ok(files.length > 0 && records.length > 0)
    return { files, records }
  }

  const status = async (): Promise<string> => (await runCli(['status', '--admin', node('a').adminUrl])).stdout

  it('cannot be upgraded node by node, and the refused node returns to 0.6.0 with unchanged data', async () => {
    await node('b').stop()
    const before = await dataOf('b')
    assert.equal(await launch('b').exited, 1)
    assert.match(
      node('b').output,
      /CLUSTER_TOO_OLD.*a \(0\.6\.0\).*upgrade every node to 0\.7\.0.*or stop all nodes/,
    )
    assert.deepEqual(await dataOf('b'), before)
    await launch('b', released).untilReady()
    await assertQueued('before')
  })

  it('is upgraded by a full stop, after which a node that returns with 0.6.0 is refused until it is upgraded', async () => {
    await Promise.all([node('a').stop('SIGKILL'), node('b').stop()])
    const a = await launch('a').untilReady()
    const old = launch('b', released)
    await a.until(() => a.output.includes('member.refused'))
    await eventually(async () => assert.match(await status(), /refusing members older than 0\.7\.0:\s+b/))
    await old.until(() => old.output.includes('node.started'))
    await publish('meanwhile')
    assert.equal((await fetch(`${old.adminUrl}/ready`)).status, 503)
    const { members } = await a.ask<{ members: unknown[] }>('/cluster/status')
    assert.equal(members.length, 1)
    assert.equal(await a.metric('grapevine_replica_in_sync'), 0)

    await old.stop()
    await launch('b').untilReady()
    await assertQueued('before', 'meanwhile')
    await eventually(async () => assert.equal(await a.metric('grapevine_replica_in_sync'), 1))
    assert.doesNotMatch(await status(), /refusing/)
  })
})
