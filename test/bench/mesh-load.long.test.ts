import assert from 'node:assert/strict'
import { Spread, type SpreadSpec } from '../../bench/load/spread.ts'
import { Takeover } from '../../bench/load/takeover.ts'
import { startBroker, type TestBroker } from '../support/broker.ts'

const timing = { warmupMs: 0, measureMs: 300 }
const spec: SpreadSpec = {
  prefix: 'test',
  barrier: 'all',
  changesPerSecond: 20,
  probesAfterMs: [0, 10],
}

// The timeout is long because the runs wait for real brokers to respond and for missed messages to time out.
describe('the subscription propagation and session takeover workloads', function () {
  this.timeout(30_000)
  const brokers: TestBroker[] = []

  before(async () => {
    brokers.push(await startBroker(), await startBroker())
  })

  after(async () => {
    await Promise.all(brokers.map(broker => broker.stop()))
  })

  function portsOf(...numbers: number[]): number[] {
    return numbers.map(number => brokers[number]?.port ?? assert.fail())
  }

  it('miss no probe message when all clients use the same broker', async () => {
    // All three ports belong to one broker, so every subscription is known immediately.
    const result = await new Spread(spec, { ports: portsOf(0, 0, 0) }, timing).run()
    assert.equal(result.refused, 0)
    assert.ok(result.suback.count > 0)
    const sent = result.changes * 2
    assert.deepEqual(result.probes, [
      { sent, missed: 0 },
      { sent, missed: 0 },
    ])
  })

  it('count every probe message as missed when the brokers are not clustered', async () => {
    const result = await new Spread({ ...spec, prefix: 'apart' }, { ports: portsOf(0, 1) }, timing).run()
    const sent = result.changes
    assert.deepEqual(result.probes, [
      { sent, missed: sent },
      { sent, missed: sent },
    ])
  })

  it('receive every queued message when sessions are resumed on the same broker', async () => {
    const takeovers = { sessions: 3, queued: 150, payloadBytes: 64, pauseMs: 1 }
    const [port = 0] = portsOf(0)
    const result = await new Takeover(takeovers, { ports: [port, port], version: 4 }, timing).run()
    assert.ok(result.latency.count > 0)
    assert.deepEqual([result.delivered, result.lost], [450, 0])
  })

  it('fail the run when a session is not present on the second broker', async () => {
    const [first = 0, second = 0] = portsOf(0, 1)
    const takeovers = { sessions: 1, queued: 1, payloadBytes: 64, pauseMs: 1 }
    await assert.rejects(
      new Takeover(takeovers, { ports: [first, second], version: 4 }, timing).run(),
      /session 0 was lost: Session Present is 0/,
    )
  })
})
