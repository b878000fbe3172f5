import assert from 'node:assert/strict'
import type { IPublishPacket } from 'mqtt-packet'
import { recordMapper } from '../../src/connectors/mapping/source-mapping.ts'
import { isRefusedText } from '../../src/mqtt/control-characters.ts'
import { brokerMessage } from '../../src/mqtt/own-publications.ts'
import { sources } from '../../src/mqtt/publish-origin.ts'
import { propertiesOf } from '../../src/mqtt/wire/message-properties.ts'
import { isMqttString } from '../../src/mqtt/wire/utf8.ts'
import { compileRules } from '../../src/rules/pipeline/rule-set.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { MemoryClient } from './support/memory-stream.ts'
import { defaultOptions, MqttHarness } from './support/mqtt-harness.ts'

const PROPERTIES = [
  { contentType: 'a\u009b' },
  { responseTopic: 'é/\ufdd0' },
  { userProperties: { 'a\t': 'b' } },
  { userProperties: { a: 'two\nlines' } },
]

describe('control characters and non-characters', () => {
  let harness: MqttHarness
  let watcher: MemoryClient

  async function start(allowControlCharacters: boolean): Promise<void> {
    harness = new MqttHarness({ allowControlCharacters, presenceEvents: true })
    await watch()
  }

  async function watch(): Promise<void> {
    watcher = await harness.connect('watcher')
    await harness.subscribe(watcher, '#')
  }

  async function publish(client: MemoryClient, packet: Partial<IPublishPacket>): Promise<void> {
    const defaults = { topic: 't', payload: 'x', qos: 1, messageId: 1, dup: false, retain: false } as const
    client.send({ cmd: 'publish', ...defaults, ...packet })
    await harness.settle()
  }

  const delivered = (): string[] => watcher.of('publish').map(({ topic }) => topic)
  const codesOf = (client: MemoryClient) => client.of('puback').map(({ reasonCode }) => reasonCode)

  beforeEach(() => start(false))

  it('are exactly the code points that MQTT 5 section 1.5.4 lists, in bytes and in strings', () => {
    const bytes = Buffer.alloc(8, 'é')
    for (let point = 0; point <= 0x10ffff; point++) {
      // Beyond the first plane, only the ends of every 256 code points are tried.
      if ((point >= 0xd800 && point <= 0xdfff) || (point > 0xffff && (point & 0xff) < 0xfd)) continue
      const isControl = point < 0x20 || (point >= 0x7f && point <= 0x9f)
      const isListed = isControl || (point >= 0xfdd0 && point <= 0xfdef) || (point & 0xffff) >= 0xfffe
      const text = String.fromCodePoint(point)
      const end = 2 + bytes.write(text, 2)
      const verdicts = [
        !isMqttString(bytes, 0, end, true),
        !isMqttString(bytes, 2, end, true),
        isRefusedText(text, {}),
      ]
      if (verdicts.some(isRefused => isRefused !== isListed)) assert.fail(`U+${point.toString(16)}`)
    }
  })

  it('are refused in a user name that comes from a token, certificate or hook', async () => {
    harness.broker.setAccess({
      credentials: { check: (_, done) => done({ type: 'allowed', username: 'a\nb' }) },
    })
    const client = await harness.connect('c')
    assert.equal(client.of('connack')[0]?.reasonCode, 0x86)
  })

  it('make an MQTT 5 message fail with a reason code, and the client stays connected', async () => {
    const client = await harness.connect('c')
    // A topic that repeats would be cached.
    for (let i = 0; i < 4; i++) await publish(client, { topic: 'meters/7\n' })
    for (const properties of PROPERTIES) await publish(client, { properties })
    await publish(client, { topic: 'zähler/😀', properties: { correlationData: Buffer.of(0, 10) } })
    assert.deepEqual(codesOf(client), [0x90, 0x90, 0x90, 0x90, 0x99, 0x99, 0x99, 0x99, 0])
    assert.deepEqual(delivered(), ['zähler/😀'])
    assert.partialDeepStrictEqual(harness.warnings[0]?.fields, {
      event: 'client.publish-invalid',
      clientId: 'c',
    })
  })

  it('close the connection if no acknowledgement can carry a reason code', async () => {
    for (const [version, qos] of [
      [3, 2],
      [4, 1],
      [4, 0],
      [5, 0],
    ] as const) {
      const client = await harness.connect('c', {}, version)
      await publish(client, { topic: 'a\r', qos })
      assert.deepEqual([client.isClosed, codesOf(client)], [true, []])
    }
    assert.deepEqual(delivered(), [])
  })

  it('cannot enter through a topic alias', async () => {
    const client = await harness.connect('c')
    for (const topic of ['good', 'bad\n', '']) await publish(client, { topic, properties: { topicAlias: 1 } })
    assert.deepEqual(delivered(), ['good'])
  })

  it('are refused in a client id, a user name, a will and a filter', async () => {
    const will = { topic: 'w', payload: 'x' }
    for (const [clientId, packet, code] of [
      ['c\n', {}, 0x85],
      ['c', { username: 'u\u{1ffff}' }, 0x86],
      ['c', { will: { ...will, topic: 'w\u007f' } }, 0x90],
      ['c', { will: { ...will, properties: { contentType: '\n' } } }, 0x99],
    ] as const)
      assert.equal((await harness.connect(clientId, packet)).of('connack')[0]?.reasonCode, code)
    for (const filter of ['a\n/#', '$share/g\n/a']) await harness.subscribe(watcher, filter)
    assert.deepEqual(
      watcher.of('suback').flatMap(({ granted }): unknown[] => granted),
      [1, 0x8f, 0x8f],
    )
  })

  it('are accepted with mqtt.allowControlCharacters, and are percent-encoded in presence topics', async () => {
    await start(true)
    await harness.subscribe(watcher, '$SYS/brokers/+/clients/#')
    const client = await harness.connect('c\n\uffff%', {
      username: '\t',
      will: { topic: '\n', payload: 'x' },
    })
    await harness.subscribe(client, 'a\n')
    await publish(client, { topic: 'a\n' })
    for (const properties of PROPERTIES) await publish(client, { properties })
    assert.deepEqual(delivered(), [
      '$SYS/brokers/self/clients/c%0A%EF%BF%BF%25/connected',
      'a\n',
      't',
      't',
      't',
      't',
    ])
    assert.equal(client.of('publish').length, 1)
  })

  it('stay readable and deletable where they are stored, and a deletion reaches no subscriber', async () => {
    await start(true)
    const persistent = { clean: false, properties: { sessionExpiryInterval: 60 } }
    const before = await harness.connect('c', persistent)
    await harness.subscribe(before, 'old\n')
    for (const topic of ['a\n', 'b\n'])
      await publish(before, { topic, retain: true, properties: { contentType: '\t' } })
    harness = await harness.afterCrash()
    await watch()
    assert.deepEqual(
      watcher
        .of('publish')
        .map(({ topic, properties }) => [topic, properties?.contentType])
        .sort(),
      [
        ['a\n', '\t'],
        ['b\n', '\t'],
      ],
    )

    const client = await harness.connect('c', persistent)
    client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['old\n'] })
    await publish(client, { topic: 'a\n', payload: '', retain: true })
    void harness.broker.publications.publishAndWait(brokerMessage('b\n', '', 1, true), {
      source: sources.adminDeletion,
    })
    await harness.settle()
    assert.deepEqual([client.of('unsuback')[0]?.granted, codesOf(client)], [[0], [0]])
    assert.deepEqual([harness.broker.retained.match('#').length, delivered().length], [0, 2])
  })

  it('do not pass from a payload into a topic or property through a rule', async () => {
    for (const rule of [
      { rewrite: 'a/${text}' },
      { republish: { topic: 'a/${text}' } },
      { stamp: { a: '${text}' } },
    ]) {
      const context = { clock: harness.clock, logger: silentLogger, limits: defaultOptions }
      const definition = { name: 'r', filters: ['#'], onError: 'reject', ...rule }
      const rules = compileRules([definition], context)
      const isRefused = (payload: string): boolean =>
        'reasonCode' in (rules.run({ source: sources.client }, brokerMessage('t', payload, 1, false)) ?? {})
      assert.deepEqual(['7', '7\n'].map(isRefused), [false, true])
    }
  })

  it('make a Kafka source leave a header out', () => {
    const headers = new Map(['plain', 'two\nlines'].map(text => [Buffer.from('h'), Buffer.from(text)]))
    const valuesWith = (isAllowed: boolean) => {
      const map = recordMapper({ mqttTopic: 't', qos: 1, retain: false }, 128, isAllowed)
      return propertiesOf(map({ topic: 'k', key: undefined, value: undefined, headers }))?.userProperties
        ?.length
    }
    assert.deepEqual([false, true].map(valuesWith), [1, 2])
  })
})
