import assert from 'node:assert/strict'
import type { MqttClient } from 'mqtt'
import type { ExplanationView } from '../../src/schemas/admin/routing.ts'
import { RealMesh } from '../support/real-mesh.ts'

const GROUP = '$share/workers/work'
const COUNT = 60

/** Uses real nodes with TCP links and on-disk stores, and MQTT.js clients. */
describe('a shared subscription with offline members in a two-node cluster', () => {
  let mesh: RealMesh

  beforeEach(async () => {
    mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared' })
  })
  afterEach(() => mesh.close())

  const kept = { clean: false, properties: { sessionExpiryInterval: 600 } }

  /** Connects a member. Returns it with its received messages and a way to wait for them. */
  async function member(
    index: number,
    clientId: string,
  ): Promise<{ client: MqttClient; got: string[]; has(count: number): Promise<void> }> {
    const client = mesh.dial(index, clientId, kept)
    const got: string[] = []
    client.on('message', (_topic, payload) => void got.push(String(payload)))
    await new Promise(resolve => client.once('connect', resolve))
    await client.subscribeAsync(GROUP, { qos: 2 })
    const has = (count: number): Promise<void> =>
      new Promise(resolve => {
        const check = (): void => {
          if (got.length >= count) resolve()
        }
        client.on('message', check)
        check()
      })
    return { client, got, has }
  }

  /** Resolves when the node at `index` would dispatch to a member on `nodeId`. */
  async function prefers(index: number, nodeId: string): Promise<void> {
    for (let chosen: string | undefined; chosen !== nodeId;) {
      const response = await fetch(`${mesh.node(index).adminUrl}/api/v1/explain?topic=work`)
      chosen = ((await response.json()) as ExplanationView).groups.list[0]?.chosenNode ?? undefined
    }
  }

  it('delivers to connected members at every QoS, and queues for offline members only when none is connected', async () => {
    const away = await member(0, 'away')
    const there = await member(1, 'there')
    await away.client.endAsync()
    await prefers(0, 'node-1')
    await prefers(1, 'node-1')
    const publishers = [await mesh.connect(0, 'p0'), await mesh.connect(1, 'p1')]
    for (const qos of [0, 1, 2] as const) {
      for (let i = 0; i < COUNT; i++) await publishers[i % 2]?.publishAsync('work', `${qos}-${i}`, { qos })
    }
    await there.has(3 * COUNT)
    assert.equal(new Set(there.got).size, 3 * COUNT)

    await there.client.endAsync()
    for (let i = 0; i < COUNT; i++) await publishers[i % 2]?.publishAsync('work', `kept-${i}`, { qos: 1 })
    const back = [await member(0, 'away'), await member(1, 'there')]
    while (back.reduce((sum, { got }) => sum + got.length, 0) < COUNT)
      await Promise.race(back.map(({ got, has }) => has(got.length + 1)))
    const all = back.flatMap(({ got }) => got)
    assert.deepEqual([all.length, new Set(all).size], [COUNT, COUNT])
    assert.ok(
      back.every(({ got }) => got.length > COUNT / 4),
      'it is spread over them',
    )
    assert.ok(
      all.every(text => text.startsWith('kept-')),
      'nothing waited for who was away',
    )
  })
})
