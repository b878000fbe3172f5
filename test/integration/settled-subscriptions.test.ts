import assert from 'node:assert/strict'
import { limits } from '../../core/limits.ts'
import { RealMesh } from '../support/real-mesh.ts'

const SUBSCRIBERS = 8
const COUNT = 25

/** Uses real libp2p over TCP, LevelDB on disk and MQTT.js clients. */
describe('a subscription in a mesh of three nodes, with default settings', () => {
  let mesh: RealMesh

  before(async () => {
    mesh = await RealMesh.start({ store: 'shared' })
  })

  after(() => mesh.close())

  it('receives every message published on another node right after its SUBACK, unless the SUBACK barrier timed out', async () => {
    const publishers = [await mesh.connect(1, 'publisher-1'), await mesh.connect(2, 'publisher-2')]
    const missed = await Promise.all(
      Array.from({ length: SUBSCRIBERS }, async (_, number) => {
        const received = new Set<string>()
        const subscriber = await mesh.connect(0, `subscriber-${number}`)
        const last = `last/${number}`
        const isOver = new Promise<void>(resolve => {
          subscriber.on('message', topic => {
            received.add(topic)
            if (topic === last) resolve()
          })
        })
        const topics = Array.from({ length: COUNT }, (_, i) => `new/${number}/${i}`)
        const timedOut = new Set<string>()
        for (const [i, topic] of topics.entries()) {
          const startedMs = performance.now()
          await subscriber.subscribeAsync(topic, { qos: 1 })
          // After a barrier timeout the message may be missed, so exempt this topic. The 10 ms allow for timers that fire early.
          if (performance.now() - startedMs > limits.settledMs - 10) timedOut.add(topic)
          await publishers[i % 2]?.publishAsync(topic, '', { qos: 1 })
        }
        await subscriber.subscribeAsync(last, {
          qos: 0,
          properties: { userProperties: { 'suback-barrier': 'all' } },
        })
        await publishers[0]?.publishAsync(last, '', { qos: 1 })
        await isOver
        return topics.filter(topic => !received.has(topic) && !timedOut.has(topic))
      }),
    )
    assert.deepEqual(missed.flat(), [])
  })
})
