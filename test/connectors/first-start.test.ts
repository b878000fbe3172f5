import assert from 'node:assert/strict'
import { setTimeout as delay } from 'node:timers/promises'
import { freePorts } from '../../bench/peers/free-ports.ts'
import type { ConnectorView } from '../../src/schemas/admin/connectors.ts'
import { RealMesh } from '../support/real-mesh.ts'

describe('a connector in the configuration of a new cluster', function () {
  this.timeout(60_000)
  let mesh: RealMesh

  afterEach(() => mesh.close())

  for (const partitions of [1, 4])
    it(`stores the first messages that the nodes acknowledge (partitions: ${partitions})`, async () => {
      const [closedPort] = await freePorts(1)
      const url = `http://127.0.0.1:${closedPort}/`
      mesh = await RealMesh.start({
        config: { connectors: [{ name: 'lake', type: 'http', url, filters: ['t/#'], partitions }] },
      })
      for (const index of [0, 1, 2]) {
        const client = await mesh.connect(index, `publisher-${index}`)
        for (let topic = 0; topic < 10; topic++) await client.publishAsync(`t/${topic}`, 'x', { qos: 1 })
      }
      const backlog = async (): Promise<number> => {
        const response = await fetch(`${mesh.node(0).adminUrl}/api/v1/connectors/lake`)
        return ((await response.json()) as ConnectorView).messages
      }
      // A partition that is migrating is not counted.
      for (let tries = 0; (await backlog()) !== 30; tries++) {
        if (tries === 200) assert.fail(`${await backlog()} of 30 messages are stored`)
        await delay(50)
      }
    })
})
