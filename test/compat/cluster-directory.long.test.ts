import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { cp, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { RawClient } from '../support/raw-client.ts'
import { clusterDirectories, releases, releasesSince } from './released.ts'
import {
  backupFile,
  queueDepths,
  StoredCluster,
  storedMessages,
  storedQueues,
  storedSessions,
  untilQueuesAreWhole,
} from './stored-cluster.ts'
import { checkConnectors } from './stored-connectors.ts'
import { resume } from './expected-data.ts'
import { eventually } from '../support/polling.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { checkDeliveries } from './stored-deliveries.ts'
import { checkDevice } from './stored-device.ts'
import { checkFormerMember } from './stored-former-member.ts'
import { checkSharedProperties } from './stored-properties.ts'
import { checkResizedQueue } from './stored-resize.ts'

for (const release of readdirSync(clusterDirectories)) {
  const fixture = join(clusterDirectories, release)
  // Backups and connectors were released together.
  const hasBackups = existsSync(backupFile(fixture, 'a'))
  const hasDevice = releasesSince('d5cbae2').includes(release)
  const hasDeliveries = releasesSince('f71a6dc').includes(release)
  const isSince070 = releasesSince('4df7eac').includes(release)
  const tag = release === releases.at(-1) ? ' @ci' : ''

  describe(`a cluster started on data written by release ${release}, with queues, workers and replicas`, function () {
    this.timeout(180_000)
    let directory: string
    let cluster: StoredCluster | undefined

    beforeEach(async () => {
      directory = await mkdtemp(join(tmpdir(), 'grapevine-compat-'))
      await cp(fixture, directory, { recursive: true })
    })

    afterEach(async () => {
      await cluster?.close()
      await rm(directory, { recursive: true, force: true })
    })

    it(`restarts with every session and every queued message${tag}`, async () => {
      cluster = await StoredCluster.open(directory)
      const [a, b] = await cluster.startBoth()
      await checkSessions(a, storedSessions.a)
      await checkSessions(b, storedSessions.b)
      await checkQueues(b)
      if (hasBackups) await checkConnectors(b)
      if (hasDevice) await checkDevice(b)
      if (hasDeliveries) await checkDeliveries(b)
      if (isSince070) await checkSharedProperties(b)
      if (isSince070) await checkResizedQueue(b)
    })

    it('fails over to the stored replicas when the node with two workers is permanently lost', async () => {
      await rm(join(directory, 'a'), { recursive: true })
      cluster = await StoredCluster.open(directory)
      const b = await cluster.start('b')
      await checkSessions(b, [...storedSessions.a, ...storedSessions.b])
      await checkQueues(b)
      if (hasBackups) await checkConnectors(b)
      if (hasDevice) await checkDevice(b)
      if (hasDeliveries) await checkDeliveries(b)
      if (isSince070) await checkSharedProperties(b)
      if (isSince070) await checkResizedQueue(b)
    })

    if (isSince070)
      it('lets a former member return from its disk', async () => {
        const opened = await StoredCluster.open(directory)
        cluster = opened
        await opened.startBoth()
        await checkFormerMember(() => opened.start('c'), opened.etcdUrl)
      })

    if (!hasBackups) return
    it(`restores the backup of each node onto empty disks and an empty etcd${tag}`, async () => {
      cluster = await StoredCluster.create(join(directory, 'restored'))
      await cluster.restore('a', fixture)
      await cluster.restore('b', fixture)
      const [a, b] = await cluster.startBoth()
      await checkSessions(a, storedSessions.a)
      await checkSessions(b, storedSessions.b)
      await checkQueues(b)
      await checkConnectors(b)
      if (hasDeliveries) await checkDeliveries(b)
      if (isSince070) await checkSharedProperties(b)
      if (isSince070) await checkResizedQueue(b)
    })
  })
}

async function checkSessions({ mqttPort }: BrokerProcess, clientIds: readonly string[]): Promise<void> {
  for (const clientId of clientIds) {
    let client!: RawClient
    // Retry, because a client of a failed node may be refused until that node's replica has been promoted.
    let isPresent = false
    await eventually(async () => {
      let reasonCode: number
      ;({ client, isPresent, reasonCode } = await resume(mqttPort, clientId))
      assert.equal(reasonCode, 0)
    })
    assert.equal(isPresent, true, `the session of ${clientId}`)
    for (const payload of storedMessages(clientId))
      assert.equal(String((await client.take('publish')).payload), payload)
    await client.drop()
  }
}

/** Consumes every stored queue, and asserts that it held the expected messages and is then empty. */
async function checkQueues(node: BrokerProcess): Promise<void> {
  await untilQueuesAreWhole(node)
  for (const [name, { options, payloads }] of Object.entries(storedQueues)) {
    const consumer = await RawClient.open(node.mqttPort, 5)
    await consumer.connect({ clientId: `consumer-${name}` })
    await consumer.subscribe(`$queue/${name}`, { qos: 1 })
    // A set, because delivery is at least once while a queue migrates.
    const received = new Set<string>()
    while (received.size < payloads.length) {
      const { messageId = 0, payload, properties } = await consumer.take('publish')
      const userProperties = properties?.userProperties ?? {}
      assert.equal(userProperties['note'], String(payload))
      received.add(String(payload))
      consumer.send({ cmd: 'puback', messageId })
      if ('ackTopics' in options)
        consumer.publish('$queue/orders/$ack', '', { properties: { userProperties } })
    }
    if ('partitions' in options) assert.deepEqual(received, new Set(payloads), name)
    else assert.deepEqual([...received], payloads, name)
    await eventually(async () => assert.equal((await queueDepths(node))[name], 0, name))
    await consumer.drop()
  }
}
