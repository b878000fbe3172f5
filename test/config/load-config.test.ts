import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { configKeys } from '../../src/config/config-keys.ts'
import { loadConfig, type ConfigSources } from '../../src/config/load-config.ts'
import { GrapevineError } from '../../core/errors.ts'

describe('loadConfig', () => {
  let directory: string
  let file: string

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-config-'))
    file = join(directory, 'grapevine.yaml')
  })

  after(async () => {
    await rm(directory, { recursive: true })
  })

  const load = async (sources: Partial<ConfigSources> & { yaml?: string | Buffer }) => {
    const { yaml, flags, ...rest } = sources
    if (yaml !== undefined) await writeFile(file, yaml)
    return await loadConfig({
      env: {},
      ...rest,
      flags: { 'auth.anonymous': true, ...flags },
      ...(yaml === undefined ? {} : { file }),
    })
  }

  const faultsOf = async (
    sources: Partial<ConfigSources> & { yaml?: string | Buffer },
    code = 'CONFIG_INVALID',
  ) => {
    try {
      await load(sources)
    } catch (error) {
      assert.ok(error instanceof GrapevineError, String(error))
      assert.equal(error.code, code)
      return error.message
        .split('\n')
        .slice(1)
        .map(line => line.trim())
    }
    return assert.fail('it was accepted')
  }

  it('defaults to ports 1883, 7883 and 8080, a loopback admin host and the embedded store', async () => {
    const { config, origins } = await load({})
    assert.equal(config.mqtt.port, 1883)
    assert.equal(config.mesh.port, 7883)
    assert.deepEqual([config.admin.host, config.admin.port], ['127.0.0.1', 8080])
    assert.equal(config.coordination.store, 'embedded')
    assert.equal(origins.get('mqtt.port'), 'default')
  })

  it('ranks flag over variable over file over the command’s own default over the global default, and records the origin', async () => {
    const { config, origins } = await load({
      yaml: 'mqtt:\n  port: 1\n  receiveMax: 1\n  keepAliveMax: 1\n',
      env: { GRAPEVINE_MQTT__PORT: '2', GRAPEVINE_MQTT__RECEIVE_MAX: '2' },
      flags: { 'mqtt.port': '3' },
      presets: { 'mqtt.port': 4, 'mqtt.receiveMax': 4, 'mqtt.keepAliveMax': 4, 'mqtt.topicLevelsMax': 4 },
    })
    assert.deepEqual(
      [config.mqtt.port, config.mqtt.receiveMax, config.mqtt.keepAliveMax, config.mqtt.topicLevelsMax],
      [3, 2, 1, 4],
    )
    assert.equal(origins.get('mqtt.port'), 'flag --mqtt.port')
    assert.equal(origins.get('mqtt.receiveMax'), 'variable GRAPEVINE_MQTT__RECEIVE_MAX')
    assert.equal(origins.get('mqtt.keepAliveMax'), `file ${file} line 4`)
    assert.equal(origins.get('mqtt.topicLevelsMax'), 'default of this command')
  })

  it('converts text to numbers, booleans and lists', async () => {
    const { config } = await load({
      env: {
        GRAPEVINE_COORDINATION__ETCD__ENDPOINTS: 'http://a:2379, http://b:2379',
        GRAPEVINE_MQTT__KEEP_ALIVE_MAX: '60',
        GRAPEVINE_MQTT__RETAIN_AVAILABLE: 'false',
      },
    })
    assert.deepEqual(config.coordination.etcd.endpoints, ['http://a:2379', 'http://b:2379'])
    assert.equal(config.mqtt.keepAliveMax, 60)
    assert.equal(config.mqtt.retainAvailable, false)
  })

  it('accepts byte order marks, Windows line endings and Unicode spaces', async () => {
    const yaml = 'mqtt:\n  port: 2883\nnode:\n  id: "a"\n'
    const saved = {
      'UTF-16': Buffer.from(`\ufeff${yaml}`, 'utf16le'),
      'a byte order mark and CRLF': Buffer.from(`\ufeff${yaml.replaceAll('\n', ' \r\n')}`),
      'no-break spaces': Buffer.from(yaml.replaceAll(' ', '\u00a0')),
      'zero-width spaces': Buffer.from(yaml.replaceAll(':', '\u200b:')),
      'numbers in quotes': Buffer.from(yaml.replace('2883', '"2883"')),
    }
    for (const [how, bytes] of Object.entries(saved)) {
      const { config } = await load({ yaml: bytes })
      assert.deepEqual([config.mqtt.port, config.node.id], [2883, 'a'], how)
    }
  })

  it('keeps a no-break space inside a quoted string', async () => {
    const { config } = await load({ yaml: 'node: { dataDir: "a\u00a0b" }\n' })
    assert.equal(config.node.dataDir, 'a\u00a0b')
  })

  it('reports the line that is not UTF-8', async () => {
    await assert.rejects(load({ yaml: Buffer.from('mqtt:\n  port: 1 # f\xfcr alle\n', 'latin1') }), {
      code: 'CONFIG_FILE_UNREADABLE',
      message: /line 2 has characters that are not UTF-8/,
    })
  })

  it('reports the first YAML syntax error, and at most two further ones', async () => {
    const fenced = `\`\`\`yaml\n${'mqtt: { port: 1 }\n'.repeat(9)}\`\`\`\n`
    const faults = await faultsOf({ yaml: fenced }, 'CONFIG_FILE_UNREADABLE')
    assert.match(faults[0] ?? '', /line 1: .*`/)
    assert(faults.length <= 3, faults.join('\n'))
  })

  it('accepts an empty file and sections without keys', async () => {
    await load({ yaml: '' })
    await load({ yaml: 'mqtt:\n#  port: 1\nlog:\n' })
  })

  it('reports unknown keys, wrong types, unknown variables and cross-field faults together, each with path and source', async () => {
    const faults = await faultsOf({
      yaml: 'mqtt:\n  prot: 1\n  port: abc\nmesh: 5\nnope:\n  a: 1\nstorage:\n  sync: sometimes\n',
      env: { GRAPEVINE_MQTT__KEEP_ALIVE: '1', GRAPEVINE_LOG__LEVEL: 'loud' },
      flags: { 'coordination.leaseTtlMs': '4000', 'queues.sessionMessagesMax': '1.5' },
    })
    const expected = [
      /^mqtt\.prot \(file .* line 2\): unknown key/,
      /^mesh \(file .* line 4\): expected a mapping/,
      /^nope \(file .* line 5\): unknown key/,
      /^mqtt\.port \(file .* line 3\): expected number.*"abc"/,
      /^queues\.sessionMessagesMax \(flag --queues\.sessionMessagesMax\): expected int.*1\.5/,
      /^storage\.sync \(file .* line 8\): expected one of.*"sometimes"/,
      /^log\.level \(variable GRAPEVINE_LOG__LEVEL\): expected one of.*"loud"/,
      /^GRAPEVINE_MQTT__KEEP_ALIVE \(variable\): unknown/,
      /^coordination\.leaseTtlMs \(flag --coordination\.leaseTtlMs\): .* 6500/,
    ]
    assert.equal(faults.length, expected.length, faults.join('\n'))
    expected.forEach((pattern, index) => assert.match(faults[index] ?? '', pattern))
  })

  it('suggests topic if a Kafka sink has a single name in topics', async () => {
    const faults = await faultsOf({ yaml: 'connectors: [{ name: c, type: kafka, topics: a }]' })
    assert.match(faults.join('\n'), /topics: .*did you mean topic\?/)
  })

  it("suggests only keys of the connector's own type, or of the inner list that has the unknown key", async () => {
    const faultOf = async (keys: string) =>
      (await faultsOf({ yaml: `connectors: [{ name: c, ${keys} }]` })).find(fault =>
        fault.includes('unknown key'),
      ) ?? ''
    assert.match(await faultOf('type: http, urls: a'), /urls: unknown key; did you mean url\?$/)
    assert.match(await faultOf('type: mqtt, topics: [{ filtr: a }]'), /did you mean filter\?$/)
    const listed = await faultOf('type: http, username: a')
    assert.match(listed, /valid keys are .*authorizationFile/)
    assert.doesNotMatch(listed, /valid keys are .*(username|brokers|serverName)/)
  })

  it('suggests the key that was probably meant', async () => {
    const meantFor = async (sources: Parameters<typeof faultsOf>[0]) =>
      /; did you mean (\S+)\?$/.exec((await faultsOf(sources)).join('\n'))?.[1]
    assert.equal(await meantFor({ yaml: 'mqtt: { prot: 1 }\n' }), 'mqtt.port')
    assert.equal(await meantFor({ yaml: 'mqtt: { keep_alive_max: 1 }\n' }), 'mqtt.keepAliveMax')
    assert.equal(await meantFor({ yaml: 'mqt: { port: 1 }\n' }), 'mqtt')
    assert.equal(await meantFor({ yaml: 'anonymous: true\n' }), 'auth.anonymous')
    assert.equal(await meantFor({ yaml: 'colour: red\n' }), undefined)
    assert.equal(await meantFor({ env: { GRAPEVINE_MQTT_PORT: '1' } }), 'GRAPEVINE_MQTT__PORT')
  })

  it('omits the "nobody could connect" error while there are other errors', async () => {
    const faults = await faultsOf({ flags: { 'auth.anonymous': undefined, 'mqtt.port': 'x' } })
    assert.deepEqual(
      faults.map(fault => fault.split(' ')[0]),
      ['mqtt.port'],
    )
  })

  it('reports an invalid value in the file even if a flag overrides it', async () => {
    const [fault] = await faultsOf({ yaml: 'mqtt: { port: abc }\n', flags: { 'mqtt.port': '1' } })
    assert.match(fault ?? '', /^mqtt\.port \(file/)
  })

  it('refuses a scalar key that has no value or a mapping as its value', async () => {
    assert.match(
      (await faultsOf({ yaml: 'mqtt:\n  port:\n' })).join(),
      /mqtt\.port \(file .* line 2\): has no value/,
    )
    assert.match((await faultsOf({ yaml: 'mqtt:\n  port: { x: 1 }\n' })).join(), /mqtt\.port/)
  })

  it('treats names such as __proto__ as unknown keys', async () => {
    const faults = await faultsOf({ yaml: '__proto__:\n  port: 1\nmqtt:\n  constructor: 1\n' })
    assert.deepEqual(
      faults.map(fault => fault.split(' ')[0]),
      ['__proto__', 'mqtt.constructor'],
    )
  })

  it('refuses two listeners on one port, unless it is 0 or they bind different specific addresses', async () => {
    assert.match((await faultsOf({ flags: { 'mesh.port': '1883' } })).join(), /^mesh\.port .*mqtt\.port/)
    assert.match((await faultsOf({ flags: { 'admin.port': '7883' } })).join(), /^admin\.port .*mesh\.port/)
    await load({ flags: { 'mqtt.port': '0', 'mesh.port': '0', 'admin.port': '0' } })
    await load({ flags: { 'mqtt.host': '127.0.0.2', 'mesh.host': '127.0.0.3', 'mesh.port': '1883' } })
  })

  it('requires a token if admin.host is not a loopback address, and never prints the token', async () => {
    assert.match(
      (await faultsOf({ flags: { 'admin.host': '0.0.0.0' } })).join(),
      /^admin\.token .*0\.0\.0\.0/,
    )
    await load({ flags: { 'admin.host': '0.0.0.0', 'admin.token': '0123456789abcdef' } })
    await load({ flags: { 'admin.host': '::1' } })
    const faults = await faultsOf({ flags: { 'admin.host': '0.0.0.0', 'admin.token': 'hunter2' } })
    assert.equal(faults.length, 1)
    assert.doesNotMatch(faults.join(), /hunter2/)
  })

  it('requires unique admin names and tokens, and never prints a token', async () => {
    const secret = '0123456789abcdef'
    const { config } = await load({ flags: { 'admin.viewers': `wall=${secret}=,grafana=${secret}` } })
    assert.deepEqual(config.admin.viewers, [`wall=${secret}=`, `grafana=${secret}`])
    await load({ flags: { 'admin.host': '0.0.0.0', 'admin.viewers': `wall=${secret}` } })
    for (const [flags, wanted] of [
      [{ 'admin.viewers': secret }, /^admin\.viewers .*<name>=<token>/],
      [{ 'admin.operators': 'eve=0123' }, /^admin\.operators .*at least 16/],
      [{ 'admin.operators': `eve=${secret}`, 'admin.viewers': `eve=${secret}1` }, /name eve is taken/],
      [{ 'admin.operators': `loopback=${secret}` }, /name loopback is taken/],
      [{ 'admin.token': secret, 'admin.operators': `eve=${secret}` }, /eve has a duplicate token/],
    ] as const) {
      const faults = await faultsOf({ flags })
      assert.match(faults.join(), wanted)
      assert.doesNotMatch(faults.join(), /0123/)
    }
  })

  it('accepts a list of webhooks, names an invalid one, and never prints its secret', async () => {
    const secret = '0123456789abcdef'
    const hook = `name: crm, url: 'https://crm.example/x', secret: ${secret}`
    const { config } = await load({ yaml: `webhooks:\n  - { ${hook}, events: [node.left] }\n` })
    const url = 'https://crm.example/x'
    assert.deepEqual(config.webhooks, [{ name: 'crm', url, secret, events: ['node.left'], topics: ['#'] }])
    for (const [hooks, wanted] of [
      [`{ ${hook} }`, /^webhooks .*: crm: events: is required/],
      [`{ ${hook}, events: [node.gone] }`, /^webhooks .*: crm: events\.0: .*"client\.connected"/],
      [`{ ${hook}, events: [node.left], topics: ['a/#/b'] }`, /crm: topics\.0: expected topic filters/],
      [`{ ${hook}, events: [node.left] }, { ${hook}, events: [node.left] }`, /crm: duplicate name/],
      [
        `{ name: crm, url: 'ftp://x', secret: '0123', events: [node.left] }`,
        /crm: secret: expected at least 16/,
      ],
    ] as const) {
      const faults = (await faultsOf({ yaml: `webhooks: [${hooks}]\n` })).join('\n')
      assert.match(faults, wanted)
      assert.doesNotMatch(faults, /0123/)
    }
    assert.doesNotMatch((await faultsOf({ yaml: `webhooks: { ${hook} }\n` })).join(), /0123/)
  })

  it('requires auth.anonymous when no authentication source is configured', async () => {
    assert.match(
      (await faultsOf({ flags: { 'auth.anonymous': undefined } })).join(),
      /^auth\.anonymous .*auth\.anonymous to true/,
    )
  })

  it('ignores the environment variables that Kubernetes sets for a service named grapevine', async () => {
    await load({
      env: {
        GRAPEVINE_SERVICE_HOST: '10.0.0.1',
        GRAPEVINE_SERVICE_PORT_MQTT: '1883',
        GRAPEVINE_PORT: 'tcp://10.0.0.1:1883',
        GRAPEVINE_PORT_1883_TCP_ADDR: '10.0.0.1',
      },
    })
  })

  it('reports the line of a syntax error and of a duplicate key', async () => {
    const faults = await faultsOf({ yaml: 'mqtt:\n  port: [1\nmesh:\n' }, 'CONFIG_FILE_UNREADABLE')
    assert.match(faults.join(), /line [234]/)
    const duplicate = await faultsOf(
      { yaml: 'log:\n  level: info\n  level: warn\n' },
      'CONFIG_FILE_UNREADABLE',
    )
    assert.match(duplicate.join(), /line 3.*unique/)
  })

  it('reports a missing file', async () => {
    await assert.rejects(loadConfig({ file: join(directory, 'none.yaml'), env: {}, flags: {} }), {
      code: 'CONFIG_FILE_UNREADABLE',
      message: /no such file/,
    })
  })
})

describe('configKeys', () => {
  it('has a description for every key', () => {
    assert.deepEqual(
      configKeys().filter(({ description }) => description === ''),
      [],
    )
  })

  it('derives environment variable names from the sections and words of a key', () => {
    const variables = new Map(configKeys().map(key => [key.path, key.variable]))
    assert.equal(variables.get('mqtt.keepAliveMax'), 'GRAPEVINE_MQTT__KEEP_ALIVE_MAX')
    assert.equal(variables.get('coordination.etcd.timeoutMs'), 'GRAPEVINE_COORDINATION__ETCD__TIMEOUT_MS')
  })
})
