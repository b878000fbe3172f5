import assert from 'node:assert/strict'
import { hostname } from 'node:os'
import { configSchema } from '../../../src/config/schema.ts'
import { connectorSchema } from '../../../src/connectors/types/connector-types.ts'
import { convertText, nested } from './conversion.ts'

/** Converts a mosquitto.conf whose lines are separated by `|`. */
async function convert(lines: string) {
  const { values, notes } = await convertText(lines.replaceAll('|', '\n'))
  configSchema.parse(nested(values))
  return { values, connectors: values.get('connectors'), notes: notes.join('\n') }
}

describe('bridges converted from a mosquitto.conf', () => {
  it('keep Mosquitto’s defaults for every option', async () => {
    const { connectors } = await convert('connection up|address cloud ::1:1884|topic a/#')
    assert.deepEqual(connectors, [
      {
        name: 'up',
        type: 'mqtt',
        urls: ['mqtt://cloud:1883', 'mqtt://[::1]:1884'],
        clientId: `${hostname()}.up`,
        protocolVersion: '3.1.1',
        bridgeFlag: true,
        keepAlive: 60,
        preferFirstUrl: true,
        relay: true,
        queueWhileOffline: 'qos1',
        notifications: {},
        topics: [{ filter: 'a/#', direction: 'out', qos: 0 }],
      },
    ])
  })

  it('come with a note on setting clientId to Mosquitto’s default, HOSTNAME.NAME, if they have no client id', async () => {
    const { notes } = await convert('connection up|address cloud|topic a')
    assert.match(notes, /set clientId to HOSTNAME\.NAME/)
  })

  it('keep their topics, TLS and session settings, except that QoS 2 becomes QoS 1', async () => {
    const { connectors, values, notes } = await convert(
      'connection aws iot|address iot.example:8883|bridge_protocol_version mqttv50|cleansession true|clientid plant-7|' +
        'bridge_cafile /ca|bridge_certfile /crt|bridge_keyfile /key|bridge_alpn x|bridge_outgoing_retain false|' +
        'bridge_max_packet_size 131072|notifications false|restart_timeout 5|topic # both 2 "" p/|topic "" in 1 here there # a comment',
    )
    assert.deepEqual(connectors, [
      {
        name: 'aws-iot',
        type: 'mqtt',
        urls: ['mqtts://iot.example:8883'],
        protocolVersion: '5',
        clientId: 'plant-7',
        keepAlive: 60,
        sessionExpiryInterval: 0,
        forwardRetain: false,
        packetBytesMax: 131_072,
        relay: true,
        queueWhileOffline: 'none',
        tls: {
          caFile: 'aws-iot.ca.pem',
          certFile: 'aws-iot.cert.pem',
          keyFile: 'aws-iot.key.pem',
          alpn: 'x',
        },
        topics: [
          { filter: '#', direction: 'both', qos: 1, remotePrefix: 'p/' },
          { filter: '', direction: 'in', qos: 1, localPrefix: 'here', remotePrefix: 'there' },
        ],
      },
    ])
    assert.equal(values.get('node.secretsDir'), './grapevine-secrets')
    for (const note of [
      /bridge_keyfile: copy .*aws-iot\.key\.pem/,
      /restart_timeout: ignored/,
      /QoS 2 becomes QoS 1/,
    ])
      assert.match(notes, note)
  })

  for (const [lines, expected] of [
    ['address a b # the head office', { urls: ['mqtt://a:1883', 'mqtt://b:1883'] }],
    ['address a b|round_robin true', { preferFirstUrl: undefined }],
    ['address a|cleansession true|local_cleansession false', { queueWhileOffline: 'qos1' }],
    ['address a|local_cleansession true', { queueWhileOffline: 'none', sessionExpiryInterval: undefined }],
    ['address a|queue_qos0_messages true', { queueWhileOffline: undefined }],
    ['address a|start_type lazy', { queueWhileOffline: undefined }],
    [
      'address a|notification_topic s|notifications_local_only true',
      { notifications: { topic: 's', localOnly: true } },
    ],
    ['address a|remote_clientid a/b', { notifications: undefined }],
  ] as const)
    it(`convert ${lines}`, async () => {
      const [connector] = (await convert(`connection _up # comment|topic t|${lines}`)).connectors as object[]
      for (const [key, value] of Object.entries({ name: 'bridge_up', ...expected }))
        assert.deepEqual(Reflect.get(connector ?? {}, key), value)
    })

  it('put the topic lines with a prefix first, and point out overlapping outbound lines', async () => {
    const { connectors, notes } = await convert(
      'connection up|address h|topic a/# out 1|topic a/b out 0 "" p/',
    )
    assert.partialDeepStrictEqual(connectors, [{ topics: [{ filter: 'a/b' }, { filter: 'a/#' }] }])
    assert.match(notes, /line 3: topic: a message that also matches line 4 is sent once/)
  })

  it('lose only the topic lines that are reserved here, with a note for each', async () => {
    const { connectors, notes } = await convert(
      'connection up|address h|topic $SYS/# both|topic $iothub/twin/# out|topic $SYS/# in 0 far/|topic $SYS/broker/connection/+/state both',
    )
    const [{ topics }] = connectors as [{ topics: { filter: string; direction: string }[] }]
    assert.deepEqual(
      topics.map(({ filter, direction }) => `${filter} ${direction}`),
      ['$SYS/# in', '$iothub/twin/# out', '$SYS/broker/connection/+/state in'],
    )
    assert.match(
      notes,
      /line 3: topic: this line is left out[^]*line 6: topic: the outbound direction is left out/,
    )
  })

  for (const [lines, why] of [
    ['topic a', /no address/],
    ['address h', /topics/],
    ['address h|topic a sideways', /direction/],
    ['address h|topic a/#/b', /misuses a wildcard/],
    ['address h|topic $SYS/# out', /must not begin with \$/],
    ['address h|topic a|bridge_psk 00', /bridge_psk has no equivalent/],
    ['address h|topic a|bridge_protocol_version mqttv31', /bridge_protocol_version/],
    ['address h|topic a|local_username u|password_file p|acl_file a', /no ACL applies/],
  ] as const)
    it(`are left out, with the reason, for: ${lines}`, async () => {
      const { connectors, notes } = await convert(`connection up|${lines}`)
      assert.equal(connectors, undefined)
      assert.match(notes, /line 1: connection: this bridge is left out/)
      assert.match(notes, why)
    })
})

describe('the definition of a bridge', () => {
  const bridge = {
    name: 'up',
    type: 'mqtt',
    urls: ['mqtt://h'],
    topics: [{ filter: '#', localPrefix: 'a/' }],
  }

  it('derives its filters from the outbound topics, and is unchanged when parsed again', () => {
    const parsed = connectorSchema.parse({
      ...bridge,
      topics: [...bridge.topics, { filter: 'b', direction: 'in' }],
    })
    assert.deepEqual(parsed.filters, ['a/#'])
    assert.deepEqual(connectorSchema.parse(parsed), parsed)
  })

  it('gains no key that version 0.2.0 did not store, unless the key is given', () => {
    const added = ['relay', 'queueWhileOffline', 'preferFirstUrl', 'notifications']
    assert.deepEqual(
      added.filter(key => key in connectorSchema.parse(bridge)),
      [],
    )
  })

  for (const [change, message] of [
    [{ notifications: { topic: '$SYS/state' } }, /clients may publish to/],
    [{ notifications: {}, clientId: 'a/b' }, /set topic/],
    [{ topics: [{ filter: '$queue/jobs' }] }, /must not begin with/],
    [{ urls: ['mqtt://user:secret@h'] }, /credentials belong in/],
    [{ urls: ['http://h'] }, /expected mqtt:/],
    [{ tls: {} }, /mqtts:/],
    [{ passwordFile: 'p' }, /needs a username/],
    [{ partitions: 2, topics: [{ filter: '#', direction: 'both' }] }, /one partition/],
  ] as const)
    it(`is refused with ${JSON.stringify(change)}`, () => {
      assert.throws(() => connectorSchema.parse({ ...bridge, ...change }), message)
    })
})
