import assert from 'node:assert/strict'
import { suspendForDays } from '../../support/system-suspend.ts'
import { MqttHarness } from '../support/mqtt-harness.ts'

const OPTIONS = { expiryIntervalMax: Infinity }

describe('Sessions that have been offline for over seven days', function () {
  this.timeout(20_000)
  let harness: MqttHarness

  beforeEach(() => {
    harness = new MqttHarness(OPTIONS)
  })

  async function leave(clientId: string, hasMessage = false): Promise<void> {
    const client = await harness.connect(clientId, { clean: false }, 4)
    await harness.subscribe(client, clientId)
    client.vanish()
    if (!hasMessage) return harness.settle()
    const publisher = await harness.connect('publisher')
    publisher.send({
      cmd: 'publish',
      topic: clientId,
      payload: 'x',
      qos: 1,
      messageId: 1,
      retain: false,
      dup: false,
    })
    await harness.settle()
    publisher.vanish()
  }

  async function passDays(days: number): Promise<void> {
    suspendForDays(harness.clock, days)
    await harness.clock.advance(2000)
  }

  const ended = (): string[] =>
    harness.events.flatMap(event =>
      event.kind === 'session-ended' && event.why === 'shortage' ? event.clientId : [],
    )

  /** The node lacks headroom for as long as it has more than `sessionsMax` sessions. */
  async function limitTo(sessionsMax: number, seconds = 600): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      harness.room.lacksHeadroom = harness.broker.sessions.sessionCount > sessionsMax
      await harness.clock.advance(1000)
    }
  }

  it('stay for years without a shortage, and through one that is only a spike', async () => {
    await leave('device')
    await passDays(1000)
    await limitTo(0, 31)
    await limitTo(1)
    assert.ok(harness.broker.sessions.held.has('device'))
    assert.equal(harness.broker.sessions.abandoned.warning, undefined)
  })

  it('stay even in a shortage if the operator has set a maximum', async () => {
    harness = new MqttHarness({ expiryIntervalMax: 30 * 86_400 })
    await leave('device')
    await passDays(8)
    await limitTo(0)
    assert.ok(harness.broker.sessions.held.has('device'))
  })

  it('end in a shortage: the empty ones first, the oldest first, and no others', async () => {
    await harness.connect('connected', { clean: false }, 4)
    for (const clientId of ['full-2', 'empty-2', 'full-1', 'empty-1'])
      await leave(clientId, clientId.startsWith('full'))
    // These clients return once more, so that the order of creation is not that of the ages.
    for (const clientId of ['full-2', 'empty-2']) await leave(clientId)
    await passDays(2)
    await leave('recent')
    await passDays(6)
    await limitTo(0)
    assert.deepEqual(ended(), ['empty-1', 'empty-2', 'full-1', 'full-2'])
    assert.deepEqual(harness.ownership.released.slice(-4), ended())
    assert.deepEqual(harness.broker.sessions.held.clientIds(), ['connected', 'recent'])
  })

  it('end only until the shortage is over, and are reported', async () => {
    await leave('oldest', true)
    for (let i = 0; i < 200; i++) await leave(`device-${i}`)
    await passDays(8)
    await limitTo(181)
    const { abandoned } = harness.broker.sessions
    assert.ok(ended().length >= 20 && ended().length <= 30, `${ended().length} sessions have ended`)
    assert.ok(!ended().includes('oldest'))
    assert.equal(abandoned.ended.node, ended().length)
    const lines = harness.warnings.filter(({ fields }) => fields?.['event'] === 'session.ended-early')
    assert.equal(
      lines.reduce((sum, { fields }) => sum + Number(fields?.['sessions']), 0),
      ended().length,
    )
    assert.match(abandoned.warning ?? '', /short of memory or disk/)
    await passDays(1)
    assert.equal(abandoned.warning, undefined)
  })

  it('end with their messages if the empty ones that keep being abandoned do not suffice', async () => {
    await leave('full', true)
    for (let i = 0; i < 5; i++) {
      await leave(`empty-${i}`)
      await harness.clock.advance(45_000)
    }
    suspendForDays(harness.clock, 7 - (5.5 * 45) / 86_400)
    await limitTo(0, 150)
    assert.deepEqual(ended(), ['empty-0', 'empty-1', 'full', 'empty-2'])
  })

  it('count from the first restart if the node crashed while the client was connected', async () => {
    const disk = new Map<string, Uint8Array>()
    const startAfterDays = async (days: number): Promise<void> => {
      harness = new MqttHarness(OPTIONS, undefined, false, disk)
      suspendForDays(harness.clock, days)
      await harness.restore()
      harness.broker.serve('0.0.0')
      await harness.clock.advance(2000)
    }
    await startAfterDays(0)
    await harness.connect('device', { clean: false }, 4)
    await startAfterDays(1)
    await startAfterDays(9)
    await limitTo(0, 60)
    assert.deepEqual(ended(), ['device'])
  })
})
