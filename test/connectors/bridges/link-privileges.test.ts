import assert from 'node:assert/strict'
import type { CredentialSource } from '../../../core/ports/access-policy.ts'
import { hasCrossed, markCrossed } from '../../../src/mqtt/bridges/loop-marker.ts'
import { brokerMessage } from '../../../src/mqtt/own-publications.ts'
import { sources } from '../../../src/mqtt/publish-origin.ts'
import { propertiesOf } from '../../../src/mqtt/wire/message-properties.ts'
import { encodeUserProperty } from '../../../src/mqtt/wire/properties.ts'
import { Regions, type Region } from '../../mqtt/bridges/regions.ts'

const credentials: CredentialSource = { check: ({ username }, done) => done({ type: 'allowed', username }) }

describe('linked clusters and their ordinary clients', () => {
  let regions: Regions
  let eu: Region
  let us: Region

  beforeEach(async () => {
    regions = new Regions()
    eu = await regions.add('eu')
    us = await regions.add('us', 2)
    for (const { mqtt } of us.brokers) mqtt.setAccess({ credentials })
    await regions.link({ interest: false })
  })

  const login = (username: string, filter?: string, clientId = username) =>
    us.client(filter, undefined, { username, clientId })

  it('export a local message that has the properties of an imported one', async () => {
    const [local, remote] = [await login('app', 'fleet/valve'), await eu.client('fleet/valve')]
    remote.publish('fleet/valve', 'remote', { properties: encodeUserProperty('own', 'kept') })
    await regions.pass(1)
    const [imported] = local.messages
    assert.ok(imported !== undefined && hasCrossed('link', imported))
    for (const qos of [1, 0] as const)
      local.publish('fleet/valve', qos, { qos, properties: imported.properties })
    await regions.pass(1)
    assert.deepEqual(remote.received, ['fleet/valve=remote', 'fleet/valve=1', 'fleet/valve=0'])
    assert.deepEqual(propertiesOf(local.messages[1] ?? imported)?.userProperties, [['own', 'kept']])
  })

  it('let only a link mark a message as imported from a region, and only a link or Kafka source as imported from Kafka', async () => {
    const watcher = await login('app', 'local/#')
    const names = ['will', 'embedded', 'hook', 'bridge', 'kafka', 'link'] as const
    for (const name of names) {
      let message = brokerMessage(`local/${name}`, 'x', 1, false)
      for (const crossing of ['link', 'kafka', 'bridge'] as const)
        message = { ...message, properties: markCrossed(crossing, message) }
      await regions.settled(
        us.brokers[0]!.mqtt.publications.publishAndWait(message, { source: sources[name] }),
      )
    }
    await regions.pass(1)
    const marked = (crossing: 'link' | 'kafka' | 'bridge'): string[] =>
      watcher.messages
        .filter(message => hasCrossed(crossing, message))
        .map(({ topic }) => topic.slice('local/'.length))
    assert.deepEqual(
      [marked('link'), marked('kafka'), marked('bridge')],
      [['link'], ['kafka', 'link'], names],
    )
  })

  it('show $SYS/links only to the user of a link, for as long as the link accepts it', async () => {
    const linkUser = await login('eu', '$SYS/#')
    const others = [await login('app', '$SYS/#'), await login('app', '$share/g/$SYS/links/#', 'member')]
    await login('app', 'fleet/private', 'first')
    await regions.pass(3)
    assert.match(linkUser.received.join(), /\$SYS\/links\/interest.*fleet\/private/)

    await us.apply({ name: 'eu', type: 'link', urls: eu.urls, filters: ['fleet/#'], acceptUser: 'other' })
    await regions.pass(1)
    linkUser.messages.length = 0
    await login('app', 'fleet/later', 'second')
    await regions.pass(3)
    for (const client of [linkUser, ...others]) assert.doesNotMatch(client.received.join(), /\$SYS\/links/)
  })

  it('keep a link running when it carries a control character that the receiver refuses', async () => {
    const watcher = await login('app', 'fleet/#')
    const { publications } = eu.brokers[0]!.mqtt
    // The broker's own source is not checked, like the clients of a cluster that allows such messages.
    publications.publish(brokerMessage('fleet/a\n', 'topic', 1, false))
    publications.publish({
      ...brokerMessage('fleet/a', 'property', 0, false),
      properties: encodeUserProperty('a', '\n'),
    })
    publications.publish(brokerMessage('fleet/a', 'plain', 1, false))
    regions.traffic = ''
    await regions.pass(10)
    assert.deepEqual(watcher.received, ['fleet/a=plain'])
    assert.deepEqual(regions.traffic.match(/topic|property|plain|MQTT/g), ['topic', 'property', 'plain'])
  })

  it('accept a control character from a peer, and delete such a retained message on every node', async () => {
    const watcher = await us.client('fleet/#', us.world.nodes[1], { username: 'app' })
    const [first] = us.brokers
    first!.mqtt.publications.publish(brokerMessage('fleet/a\n', 'old', 1, true))
    await regions.pass(1)
    assert.equal(us.retained().flat().length, 2)
    await regions.settled(first!.messages.publish(brokerMessage('fleet/a\n', '', 1, true), true))
    await regions.pass(1)
    assert.deepEqual([us.retained(), watcher.received], [[[], []], ['fleet/a\n=old']])
  })
})
