import assert from 'node:assert/strict'
import { TracePoint } from '../../../routing/trace/trace-point.ts'
import { VirtualClock } from '../../../sim/ports/virtual-clock.ts'
import { limits } from '../../../core/limits.ts'
import type { Publication } from '../../../core/publication.ts'
import { TopicSampler } from '../../../src/node/operator/topic-sampler.ts'
import type { RetainedMessages } from '../../../src/mqtt/retained/retained-messages.ts'
import { MqttHarness } from '../../mqtt/support/mqtt-harness.ts'

const ONE = Buffer.from('1')

function message(topic: string, payload: Uint8Array = ONE): Publication {
  return {
    topic,
    payload,
    qos: 0,
    retain: false,
    properties: undefined,
    expiresAtMs: undefined,
    publisher: 'sensor',
  }
}

describe('TopicSampler', () => {
  let clock: VirtualClock
  let point: TracePoint
  let retained: RetainedMessages
  let sampler: TopicSampler

  beforeEach(() => {
    clock = new VirtualClock()
    point = new TracePoint()
    retained = new MqttHarness().broker.retained
    sampler = new TopicSampler({ clock, point, retained })
  })

  const publish = (topic: string, payload?: Uint8Array): void => point.sampler?.(message(topic, payload))
  const topics = (filter: string, limit = 2000): string[] =>
    sampler.live(filter, limit).topics.map(({ topic }) => topic)

  it('is on the publish path from the first read of its samples until 15 seconds after the last', async () => {
    assert.equal(point.isActive, false)
    topics('#')
    publish('a')
    for (let i = 0; i < 10; i++) {
      await clock.advance(10_000)
      assert.deepEqual(topics('#'), ['a'])
    }
    assert.equal(point.isActive, true)
    await clock.advance(15_000)
    assert.deepEqual([point.isActive, point.sampler], [false, undefined])
    const { events } = clock
    await clock.advance(60_000)
    assert.equal(clock.events, events, 'a timer is still running')
    assert.deepEqual(topics('#'), [])
  })

  it('stays on the publish path when the tracer, which uses the same hook, is removed', () => {
    topics('#')
    point.tracer = undefined
    assert.equal(point.isActive, true)
  })

  it('keeps the latest message and the count of each matching topic', () => {
    topics('site/#')
    for (const topic of ['site', 'site/1', 'site/1', 'sites/1', 'other']) publish(topic)
    publish('site/1', Buffer.from('last'))
    assert.deepEqual(
      sampler
        .live('site/#', 10)
        .topics.map(({ topic, count, head }) => [topic, count, Buffer.from(head).toString()]),
      [
        ['site', 1, '1'],
        ['site/1', 3, 'last'],
      ],
    )
  })

  it('copies only the start of a 1 MiB payload', () => {
    topics('#')
    const payload = Buffer.alloc(2 ** 20, 7)
    publish('large', payload)
    payload.fill(0)
    const [sample] = sampler.live('#', 10).topics
    assert.deepEqual(
      [sample?.bytes, sample?.head.buffer.byteLength, sample?.head[0]],
      [2 ** 20, limits.shownPayloadBytesMax, 7],
    )
  })

  it('stays bounded with a million topics under one first level, and still samples topics under another', async () => {
    topics('#')
    topics('devices/999999/#')
    for (let i = 0; i < 1_000_000; i++) publish(`devices/${i}/state`)
    await clock.advance(1000)
    publish('alerts/fire')
    const { topics: all, hasMore, hasSkipped } = sampler.live('#', 2000)
    assert.deepEqual([all.length, hasMore, hasSkipped], [limits.sampledTopicsMax / 2 + 1, true, true])
    assert.deepEqual(topics('#', 2), ['devices/0/state', 'alerts/fire'])
    assert.deepEqual(topics('devices/999999/#'), ['devices/999999/state'])
  })

  it('omits topics beyond its limit, and omits an overlong topic while setting hasMore', () => {
    topics('#')
    publish('x'.repeat(limits.sampledTopicLengthMax + 1))
    assert.deepEqual(sampler.live('#', 10), { topics: [], hasMore: true, hasSkipped: false })
    for (let i = 0; i < 3000; i++) publish(`branch-${i}`)
    assert.equal(topics('#').length, limits.sampledTopicsMax)
  })

  it('evicts the least recently read filter', () => {
    const filters = Array.from({ length: limits.sampledFiltersMax + 1 }, (_, index) => `f${index}`)
    for (const filter of filters) topics(filter)
    for (const filter of filters) publish(filter)
    assert.deepEqual([topics('f1'), topics('f0')], [['f1'], []])
  })

  it('returns a bounded number of matching retained messages', () => {
    for (let i = 0; i < 20; i++)
      for (const leaf of ['state', 'other']) retained.announce(message(`site/${i}/${leaf}`))
    const whole = sampler.retained('site/+/state', 100)
    assert.deepEqual([whole.topics.length, whole.hasMore], [20, false])
    const part = sampler.retained('#', 5)
    assert.deepEqual([part.topics.length, part.hasMore], [5, true])
    assert.equal(point.isActive, false)
  })
})
