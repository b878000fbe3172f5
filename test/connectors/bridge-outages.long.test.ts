import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import mqtt from 'mqtt'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { configSchema } from '../../src/config/schema.ts'
import type { GrapevineNode } from '../../src/node/grapevine-node.ts'
import { createNode } from '../../src/node/wiring/create-node.ts'
import { survivesOutage, type OutageDestination } from '../support/connector-outage.ts'
import { Mosquitto } from '../support/mosquitto.ts'
import { silentLogger } from '../support/silent-logger.ts'

/** Runs `survivesOutage` with a persistent subscriber on the destination broker. */
async function survives(port: number, destination: Omit<OutageDestination, 'payloads'>): Promise<void> {
  const payloads: string[] = []
  const session = { clientId: 'subscriber', clean: false, resubscribe: false, reconnectPeriod: 200 }
  const subscriber = await mqtt.connectAsync(`mqtt://127.0.0.1:${port}`, session)
  subscriber.on('error', () => undefined) // Reconnects fail while the destination is down.
  subscriber.on('message', (_topic, payload) => payloads.push(payload.toString()))
  try {
    await subscriber.subscribeAsync('load/#', { qos: 1 })
    await survivesOutage({ ...destination, payloads: () => Promise.resolve(payloads) })
  } finally {
    await subscriber.endAsync(true)
  }
}

describe('MQTT connectors whose remote broker is down for a minute and whose owner node is permanently lost', function () {
  this.timeout(900_000)

  it('a bridge delivers every acknowledged message to Mosquitto', async () => {
    const remote = await Mosquitto.start(['max_queued_messages 0'])
    try {
      await survives(remote.port, {
        connector: {
          type: 'mqtt',
          urls: [`mqtt://127.0.0.1:${remote.port}`],
          topics: [{ filter: 'load/#' }],
        },
        stop: () => remote.stop(),
        start: () => remote.restart(),
      })
    } finally {
      await remote.close()
    }
  })

  it('a link delivers every acknowledged message to the other cluster', async () => {
    const dataDir = await mkdtemp(join(tmpdir(), 'grapevine-link-'))
    const [port = 0] = await freePorts(1)
    const link = { type: 'link', urls: [`mqtt://127.0.0.1:${port}`], username: 'link', acceptUser: 'link' }
    // The remote cluster declares a link of its own only to accept the incoming one. The filter `none` matches no message.
    const config = configSchema.parse({
      node: { id: 'remote', cluster: 'outage', dataDir },
      mqtt: { host: '127.0.0.1', port },
      mesh: { host: '127.0.0.1', port: 0 },
      admin: { port: 0 },
      auth: { anonymous: true },
      connectors: [{ ...link, name: 'source', filters: ['none'] }],
    })
    let remote: GrapevineNode | undefined
    const stop = async (): Promise<void> => await remote?.stop()
    const start = async (): Promise<void> => {
      remote = await createNode(config, { logger: silentLogger })
      await remote.whenReady()
    }
    try {
      await start()
      await survives(port, { connector: { ...link, filters: ['load/#'] }, stop, start })
    } finally {
      await stop()
      await rm(dataDir, { recursive: true })
    }
  })
})
