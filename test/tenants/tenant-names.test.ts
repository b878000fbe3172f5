import assert from 'node:assert/strict'
import { deliveredTopic, isQueueName, orderingKeyOf } from '../../core/queues/queue-names.ts'
import {
  fullFilter,
  fullTopic,
  isReservedInTenant,
  localFilter,
  localTopic,
  tenantOfTopic,
} from '../../core/directory/tenant-names.ts'
import { topicMatches } from '../../core/topic.ts'

describe('the names of tenants', () => {
  const levels = ['', 'a', 'a$', 'a:q', 'b', '..', '$&', '$tenant', '$SYS', '$queue', '$stream']
  const pairs = levels.flatMap(first => levels.map(second => `${first}/${second}`))
  const topics = [...levels.slice(1), ...pairs, ...pairs.map(pair => `${pair}/x`)]

  it('map every topic into its own tenant only, and back', () => {
    for (const topic of topics) {
      const full = fullTopic('a', topic)
      assert.deepEqual(
        [tenantOfTopic(full), localTopic('a', full), localTopic('b', full)],
        ['a', topic, undefined],
      )
      assert.equal(tenantOfTopic(deliveredTopic(`$queue/a:q/${topic}`, { name: 'a:q' })), 'a')
    }
  })

  it('[MQTT-4.7.2-1] keep the meaning of filters, and match nothing of another tenant', () => {
    for (const filter of ['#', '+', '+/#', '/+', 'a/#', '$SYS/#', '$tenant/#', '$tenant/+/x']) {
      for (const topic of topics) {
        assert.equal(
          topicMatches(fullFilter('a', filter), fullTopic('a', topic)),
          topicMatches(filter, topic),
        )
        assert.equal(topicMatches(fullFilter('a', filter), fullTopic('ab', topic)), false)
      }
      assert.equal(fullFilter('a', `$share/g/${filter}`), `$share/g/${fullTopic('a', filter)}`)
      assert.equal(localFilter('a', fullFilter('a', `$share/g/${filter}`)), `$share/g/${filter}`)
    }
  })

  it('reserve $SYS, and the full topics that have no local form', () => {
    for (const topic of [
      '$tenant/a',
      '$tenant/a/',
      '$tenant/a/$SYS/x',
      '$tenant/a$/$SYS/x',
      '$tenant/a$/x',
      '$tenant/a$/$queue/q',
    ])
      assert.ok(isReservedInTenant('a', topic), topic)
  })

  it('give a queue one tenant, and its direct and routed messages the same ordering key', () => {
    assert.deepEqual(['a:q', 'a:q@g', ':q', 'a:', 'a:b:q', 'q@a:g', 'A:q'].filter(isQueueName), [
      'a:q',
      'a:q@g',
    ])
    assert.equal(orderingKeyOf('$queue/a:q/x'), orderingKeyOf('$tenant/a/x'))
  })
})
