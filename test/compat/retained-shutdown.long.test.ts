import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { startPrivateEtcd, type PrivateEtcd } from '../support/private-etcd.ts'
import { RawClient } from '../support/raw-client.ts'
import { releasedSoftware } from './released-software.ts'
import { eventually } from '../support/polling.ts'
import { BrokerProcess } from '../support/broker-process.ts'

const TTL_MS = 2000
/** The time after which a running node has certainly swept a tombstone. */
const SWEPT_MS = TTL_MS + 61_000

describe('retained messages on real nodes that were offline for longer than retained.tombstoneTtlMs', function () {
  this.timeout(300_000)
  let directory: string
  let etcd: PrivateEtcd
  let released: string
  const nodes = new Map<string, BrokerProcess>()

  beforeEach(async () => {
    released = join(await releasedSoftware('114a115'), 'bin/grapevine.js')
    directory = await mkdtemp(join(tmpdir(), 'grapevine-retained-'))
    etcd = await startPrivateEtcd()
  })
  afterEach(async () => {
    await Promise.all([...nodes.values()].map(node => node.stop('SIGKILL')))
    nodes.clear()
    await etcd.close()
    await rm(directory, { recursive: true })
  })

  async function start(id: string, program?: string): Promise<void> {
    const flags = {
      'node.id': id,
      'mesh.host': '127.0.0.1',
      'mesh.port': '0',
      'sessions.replicationFactor': '1',
      'coordination.store': 'etcd',
      'coordination.etcd.endpoints': etcd.url,
      'retained.tombstoneTtlMs': String(TTL_MS),
      'sessions.drainTimeoutMs': '0',
    }
    const node = BrokerProcess.withFlags(join(directory, id), flags, program === undefined ? {} : { program })
    nodes.set(id, node)
    await node.untilReady()
  }

  async function stop(...ids: string[]): Promise<void> {
    await Promise.all(ids.flatMap(id => nodes.get(id)?.stop() ?? []))
    for (const id of ids) nodes.delete(id)
  }

  async function retain(id: string, messages: Record<string, string>): Promise<void> {
    const client = await RawClient.open(nodes.get(id)?.mqttPort ?? 0, 5)
    await client.connect({ clientId: `writer-${id}` })
    for (const [topic, payload] of Object.entries(messages))
      await client.publishThrough(topic, payload, { qos: 1, retain: true })
    await client.disconnect()
  }

  function untilAllHave(topics: readonly string[]): Promise<void> {
    return eventually(async () => {
      for (const [id, node] of nodes) {
        const { messages } = await node.ask<{ messages: { topic: string }[] }>('/api/v1/retained?filter=%23')
        assert.deepEqual(messages.map(({ topic }) => topic).sort(), topics, id)
      }
    })
  }

  it('survive a full shutdown of release 0.2.0, after which an empty node starts before the upgraded ones', async () => {
    await Promise.all([start('a', released), start('b', released)])
    await retain('a', { one: '1', two: '2' })
    await stop('a', 'b')
    await delay(2 * TTL_MS)
    await start('empty')
    await Promise.all([start('a'), start('b')])
    await untilAllHave(['one', 'two'])
  })

  it('stay deleted when a node returns to a running peer', async () => {
    await Promise.all([start('peer'), start('away')])
    await retain('away', { deleted: '1', kept: '2' })
    await stop('away')
    await retain('peer', { deleted: '' })
    await delay(SWEPT_MS)
    await start('away')
    await untilAllHave(['kept'])
    assert.match(nodes.get('away')?.stderr ?? '', /"event":"retained.resyncing"/)
  })
})
