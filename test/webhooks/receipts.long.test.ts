import assert from 'node:assert/strict'
import mqtt from 'mqtt'
import { receiptEvents, type DropReceipt } from '../../core/ports/operator/receipts.ts'
import { AnsweringServer } from '../support/answering-server.ts'
import type { BrokerProcess } from '../support/broker-process.ts'
import { polling } from '../support/polling.ts'
import { workerCluster } from '../support/worker-cluster.ts'

const { until } = polling({ timeoutMs: 180_000, intervalMs: 200 })

describe('receipts of nodes with workers', function () {
  this.timeout(600_000)
  const cluster = workerCluster()
  let receiver: AnsweringServer

  before(async () => (receiver = await AnsweringServer.start(() => ({ status: 204 }))))
  after(() => receiver.stop())

  const outcomes = (): string[] =>
    receiver.requests
      .flatMap(({ json }) => (json as { events: Partial<DropReceipt>[] }).events)
      .map(
        ({ subscriber, topic, publisher, reason }) =>
          `${publisher} ${topic} ${subscriber} ${reason ?? 'acknowledged'}`,
      )
  const connect = (node: BrokerProcess, clientId: string) =>
    mqtt.connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, {
      clientId,
      protocolVersion: 5,
      clean: false,
      properties: { sessionExpiryInterval: 3600 },
    })

  it('come from every worker, and from the process of a promoted replica', async () => {
    const [a, b] = await cluster.start({
      webhooks: [{ name: 'crm', url: receiver.url, secret: 'some secret text', events: receiptEvents }],
      queues: { sessionBytesMax: 1024 },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
    })
    const ids = ['d0', 'd1', 'd2', 'd3']
    const devices = await Promise.all(ids.map(id => connect(a, id)))
    await Promise.all(devices.map(device => device.subscribeAsync('cmd/#', { qos: 1 })))
    const backend = await connect(b, 'backend')
    const untilAll = (topic: string, outcome: string) =>
      until(
        () => ids.every(id => outcomes().includes(`backend ${topic} ${id} ${outcome}`)),
        `${topic} is ${outcome}`,
      )
    try {
      await backend.publishAsync('cmd/open', 'x', { qos: 1 })
      await untilAll('cmd/open', 'acknowledged')
      await Promise.all(devices.map(device => device.endAsync()))
      await a.kill()
      await backend.publishAsync('cmd/large', 'x'.repeat(2000), { qos: 1 })
      await untilAll('cmd/large', 'full')
    } finally {
      await Promise.all([backend, ...devices].map(client => client.endAsync(true)))
    }
    assert(!outcomes().some(outcome => /large .* acknowledged/.test(outcome)))
  })
})
