import assert from 'node:assert/strict'
import { until } from '../support/polling.ts'
import { RealMesh } from '../support/real-mesh.ts'

const COUNT = 50_000

describe('a slow subscriber on a different node from its publisher', function () {
  this.timeout(240_000)
  let mesh: RealMesh

  afterEach(() => mesh.close())

  for (const clean of [false, true])
    it(`receives all 50,000 messages in order, ${clean ? 'without' : 'with'} a persistent session`, async () => {
      mesh = await RealMesh.start({ nodeIds: ['node-0', 'node-1'], store: 'shared' })
      const options = { clean, properties: { sessionExpiryInterval: clean ? 0 : 600 } }
      const subscriber = await mesh.connect(1, 'subscriber', options)
      let goOn = (): void => undefined
      const mayGoOn = new Promise<void>(resolve => (goOn = resolve))
      const received: number[] = []
      const isComplete = new Promise<void>(resolve => {
        subscriber.handleMessage = ({ payload }, done) => {
          received.push(Number(payload))
          if (received.length === COUNT) resolve()
          // Acknowledge the first messages at once, and the rest only after everything is published.
          if (received.length < 100) done()
          else void mayGoOn.then(() => done())
        }
      })
      await subscriber.subscribeAsync('t', { qos: 1, properties: {} })
      const publisher = await mesh.connect(0, 'publisher')
      await until(
        () =>
          !mesh
            .node(0)
            .clusterStatus()
            .members.some(({ nodeId, filters }) => nodeId === 'node-1' && filters === 0),
      )
      for (let from = 0; from < COUNT; from += 1000)
        await Promise.all(
          Array.from({ length: 1000 }, (_, i) => publisher.publishAsync('t', String(from + i), { qos: 1 })),
        )
      goOn()
      await isComplete
      assert.deepEqual(
        received,
        Array.from({ length: COUNT }, (_, i) => i),
      )
    })
})
