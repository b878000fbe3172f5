import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { cp, readdir, rename, rm, stat, truncate, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { until } from '../support/polling.ts'
import { connected, nodeLossCluster } from './node-loss-cluster.ts'
import { BrokerProcess } from '../support/broker-process.ts'

/** Enough clients that every worker holds a session. */
const DEVICES = ['device-0', 'device-1', 'device-2', 'device-3']

describe('A broker whose disk is behind its replica', function () {
  this.timeout(240_000)
  const { brokers, boot, connect, dataDir } = nodeLossCluster()
  const settings = { failoverAfterMs: 600_000, onStop: 'keep', leaseTtlMs: 6000 } as const
  const broker = (id: string): BrokerProcess => brokers.get(id) as BrokerProcess

  async function publish(payload: string, id = 'a'): Promise<void> {
    const publisher = connect(id, { clientId: `publisher of ${payload}`, clean: true })
    await publisher.publishAsync('t', payload, { qos: 1 })
    await publisher.endAsync()
  }

  /** Queues `before` and `after` for offline sessions on `a`, and copies its data directory in between. */
  async function start(workers = 1): Promise<void> {
    const bootOwner = (): Promise<void> => boot('a', { ...settings, inSyncReplicasMin: 2, workers })
    await Promise.all([boot('b', settings), bootOwner()])
    const devices = DEVICES.map(clientId => connect('a', { clientId, clean: true }))
    for (const device of devices) await device.subscribeAsync('t', { qos: 1 })
    for (const device of devices) await device.endAsync()
    await publish('before')
    await broker('a').stop()
    await cp(dataDir('a'), `${dataDir('a')}.snapshot`, { recursive: true })
    await bootOwner()
    await publish('after')
  }

  async function rollBack(): Promise<void> {
    await broker('a').stop()
    await rm(dataDir('a'), { recursive: true })
    await rename(`${dataDir('a')}.snapshot`, dataDir('a'))
  }

  async function assertQueued(expected: readonly string[], id = 'a'): Promise<void> {
    const received: string[][] = []
    for (const clientId of DEVICES) {
      const payloads: string[] = []
      received.push(payloads)
      const device = connect(id, { clientId, clean: false })
      device.on('message', (_topic, payload) => payloads.push(String(payload)))
      assert.equal((await connected(device)).sessionPresent, true)
    }
    await publish('end', id)
    await until(() => received.every(payloads => payloads.includes('end')))
    for (const payloads of received) assert.deepEqual(payloads, [...expected, 'end'])
  }

  it('recovers every worker from its replica after starting from a snapshot', async () => {
    await start(2)
    await rollBack()
    await boot('a', { ...settings, workers: 2 })
    await assertQueued(['before', 'after'])
  })

  it('starts every worker from the snapshot if the file discard-replica exists, and deletes that file', async () => {
    await start(2)
    await rollBack()
    const file = join(dataDir('a'), 'discard-replica')
    await writeFile(file, '')
    await boot('a', { ...settings, workers: 2 })
    await assertQueued(['before'])
    assert.ok(!existsSync(file))
  })

  it('asks for a failover after a crash that tore its log, even if its replica host is down', async () => {
    await start()
    await Promise.all([broker('a').kill(), broker('b').kill()])
    const store = join(dataDir('a'), 'store')
    const log = join(store, (await readdir(store)).find(file => file.endsWith('.log')) ?? '')
    await truncate(log, (await stat(log)).size - 1)
    await boot('a', settings)
    assert.match(broker('a').output, /"failover.requested"/)
  })

  it('has a replica that was unreachable set aside and reported, and a standalone broker can serve it', async () => {
    await start()
    await rollBack()
    await broker('b').kill()
    await boot('a', settings)
    await boot('b', settings)
    await assertQueued(['before'])
    const isReported = async (): Promise<boolean> =>
      (await (await fetch(`${broker('a').adminUrl}/api/v1/status`)).text()).includes(
        'b has set aside a replica',
      )
    await until(isReported)
    assert.equal(await broker('b').metric('grapevine_replicas_set_aside'), 1)

    const home = dirname(dirname(dataDir('b')))
    await (await BrokerProcess.start(home)).stop()
    const [name = ''] = await readdir(join(dataDir('b'), 'set-aside'))
    await rm(join(home, 'data', 'store'), { recursive: true })
    await rename(join(dataDir('b'), 'set-aside', name), join(home, 'data', 'store'))
    brokers.set('rescue', await BrokerProcess.start(home))
    await until(async () => !(await isReported()))
    await assertQueued(['before', 'after'], 'rescue')
  })
})
