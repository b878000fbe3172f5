/**
 * A queue of a cluster fixture (stored-cluster.ts), from release 4df7eaca on. It is in the middle of a resize, so its declaration and its new
 * partitions have a `resizeId`, and both its old and its new partitions hold messages.
 */
import assert from 'node:assert/strict'
import type { QueuesView, QueueView } from '../../src/schemas/admin/queues.ts'
import { adminRequest } from '../data-tools/sample-data.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { eventually } from '../support/polling.ts'
import { RawClient } from '../support/raw-client.ts'

export const RESIZED_QUEUE = 'resized'
const OLD_PARTITIONS = 2
const NEW_PARTITIONS = 3
const METERS = Array.from({ length: 8 }, (_, index) => `meters/${index}`)
const BEFORE = 'before the resize'
const AFTER = 'after the resize'

async function statusOf(node: BrokerProcess): Promise<QueueView['status'] | undefined> {
  const { queues } = await node.ask<QueuesView>('/api/v1/queues')
  return queues.find(({ name }) => name === RESIZED_QUEUE)?.status
}

function untilRouted(node: BrokerProcess, partitions: number, messages: number): Promise<void> {
  return eventually(async () => {
    const status = await statusOf(node)
    assert.deepEqual(
      { isRouted: status?.isRouted, partitions: status?.partitions.length, messages: status?.messages },
      { isRouted: true, partitions, messages },
    )
  })
}

export async function writeResizedQueue(node: BrokerProcess): Promise<void> {
  const publisher = await RawClient.open(node.mqttPort, 5)
  await publisher.connect({ clientId: 'meter-publisher' })
  const options = { filters: ['meters/#'], partitions: OLD_PARTITIONS, ordered: true }
  await adminRequest(node, 'PUT', `queues/${RESIZED_QUEUE}`, options)
  await untilRouted(node, OLD_PARTITIONS, 0)
  for (const topic of METERS) await publisher.publishThrough(topic, BEFORE, { qos: 1 })
  await adminRequest(node, 'POST', `queues/${RESIZED_QUEUE}/resize`, { partitions: NEW_PARTITIONS })
  await untilRouted(node, OLD_PARTITIONS + NEW_PARTITIONS, METERS.length)
  for (const topic of METERS) await publisher.publishThrough(topic, AFTER, { qos: 1 })
  await untilRouted(node, OLD_PARTITIONS + NEW_PARTITIONS, 2 * METERS.length)
  await publisher.disconnect()
}

/** Consumes the queue, and asserts that each topic's messages arrive in order and that the resize then completes. */
export async function checkResizedQueue(node: BrokerProcess): Promise<void> {
  const consumer = await RawClient.open(node.mqttPort, 5)
  await consumer.connect({ clientId: 'meter-consumer' })
  await consumer.subscribe(`$queue/${RESIZED_QUEUE}`, { qos: 1 })
  // Sets, because delivery is at least once while a partition migrates.
  const received = new Map(METERS.map(topic => [topic, new Set<string>()]))
  while (received.values().some(({ size }) => size < 2)) {
    const { messageId = 0, topic, payload } = await consumer.take('publish')
    received.get(topic)!.add(String(payload))
    consumer.send({ cmd: 'puback', messageId })
  }
  for (const [topic, payloads] of received) assert.deepEqual([...payloads], [BEFORE, AFTER], topic)
  await untilRouted(node, NEW_PARTITIONS, 0)
  await consumer.drop()
}
