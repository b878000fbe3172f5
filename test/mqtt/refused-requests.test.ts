import assert from 'node:assert/strict'
import { ClientRules } from '../../src/auth/client-rules.ts'
import { limits } from '../../core/limits.ts'
import { MqttHarness } from './support/mqtt-harness.ts'

/** Returns a harness whose ACL allows only the topics below `open/`. */
function harnessWithAcl(options: ConstructorParameters<typeof MqttHarness>[0] = {}): MqttHarness {
  const harness = new MqttHarness(options)
  const isOpen = (topic: string): boolean => topic.startsWith('open/')
  harness.broker.setAccess({
    credentials: { check: ({ username }, done) => done({ type: 'allowed', username }) },
    rules: new ClientRules([
      { judge: (_client, _access, topic) => isOpen(topic), mayReadSome: (_client, filter) => isOpen(filter) },
    ]),
  })
  return harness
}

describe('the log of denied publishes and subscriptions', () => {
  it('names the client, its user and the topic of a message that the ACL denies', async () => {
    const harness = harnessWithAcl()
    const pump = await harness.connect('pump', { username: 'ann', password: Buffer.from('x') }, 4)
    pump.send({ cmd: 'publish', topic: 'open/a', payload: 'x', qos: 0, dup: false, retain: false })
    pump.send({ cmd: 'publish', topic: 'shut/a', payload: 'x', qos: 0, dup: false, retain: false })
    await harness.settle()
    const [line, ...others] = harness.warnings
    assert.deepEqual(others, [])
    assert.match(line?.message ?? '', /may not publish/)
    const { remote, ...who } = line?.fields ?? {}
    assert.deepEqual(who, { event: 'client.publish-denied', clientId: 'pump', user: 'ann', topic: 'shut/a' })
    assert.equal(typeof remote, 'string')
  })

  it('reports a will that the ACL denies', async () => {
    const harness = harnessWithAcl()
    await harness.connect('pump', {
      will: { topic: 'shut/will', payload: Buffer.from('x'), qos: 0, retain: false },
    })
    assert.equal(harness.warnings[0]?.fields?.['topic'], 'shut/will')
  })

  for (const refuseUnreadable of [false, true]) {
    it(`names a filter that matches no readable topic, when the subscription is ${refuseUnreadable ? 'refused' : 'granted'}`, async () => {
      const harness = harnessWithAcl({ refuseUnreadable })
      const pump = await harness.connect('pump', {}, 4)
      await harness.subscribe(pump, 'open/#')
      await harness.subscribe(pump, 'shut/#')
      assert.deepEqual(
        harness.warnings.map(({ fields }) => fields?.['filter']),
        ['shut/#'],
      )
      assert.match(
        harness.warnings[0]?.message ?? '',
        refuseUnreadable ? /was refused/ : /will receive no messages/,
      )
    })
  }

  it('reports a durable queue that does not exist', async () => {
    const harness = new MqttHarness()
    await harness.subscribe(await harness.connect('pump', {}, 4), '$queue/orders')
    assert.match(harness.warnings[0]?.message ?? '', /no such queue/)
  })

  it('limits the lines for one client, and later reports how many were suppressed', async () => {
    const harness = harnessWithAcl()
    const pump = await harness.connect('pump', {}, 4)
    const publish = (): void =>
      pump.send({ cmd: 'publish', topic: 'shut', payload: 'x', qos: 0, dup: false, retain: false })
    for (let i = 0; i < 100; i++) publish()
    await harness.settle()
    assert.equal(harness.warnings.length, limits.loggedLinesPerClientMax)
    await harness.clock.advance(60_000)
    publish()
    await harness.settle()
    assert.equal(harness.warnings.at(-2)?.fields?.['count'], 100 - limits.loggedLinesPerClientMax)
    assert.equal(harness.warnings.at(-1)?.fields?.['topic'], 'shut')
  })
})
