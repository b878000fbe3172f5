import assert from 'node:assert/strict'
import { connectClient } from '../../bench/scale/clients.ts'
import { SoakLoad } from '../../bench/scale/soak-load.ts'
import { statusBytes } from '../../bench/scale/soak-spec.ts'
import { inProcessNodes } from '../data-tools/in-process-nodes.ts'

describe('the load of worker-soak', function () {
  this.timeout(200_000)
  const { configOf, start } = inProcessNodes()

  it('counts lost messages, sessions and retained values', async () => {
    const node = { port: (await start(configOf('node'))).mqttPort }
    // The load finds this session, and so does not subscribe it to its commands.
    await (await connectClient({ ...node, cleanSession: false }, 'device-0')).disconnect()
    const rates = { messagesPerSecond: 100, reconnectsPerSecond: 0, updatesPerSecond: 0 }
    const load = new SoakLoad(
      { progress: () => {}, signal: new AbortController().signal },
      { sessions: 5, devices: 1, topics: 10, ...rates },
      { tcp: node, tls: node, peers: [node] },
    )
    await load.prepare()
    await load.run(() => load.counts.delivered < 10)
    const clean = await connectClient(node, 'device-3')
    await clean.publishBatch([
      { topic: 'fleet/device-7/status', payload: 'x'.repeat(statusBytes), retain: true },
    ])
    await clean.disconnect()
    const losses = await load.countLosses()
    // One command was sent for each telemetry message, and only the latter arrived.
    assert.deepEqual(losses, { messages: load.counts.delivered, sessions: 1, statuses: 1 })
  })
})
