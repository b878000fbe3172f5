import assert from 'node:assert/strict'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parse } from 'yaml'
import { aclFileFault } from '../../../src/auth/acl-file.ts'
import { CONF_BYTES_MAX, readConf } from '../../../src/config/mosquitto/conf-files.ts'
import { convertConf } from '../../../src/config/mosquitto/convert.ts'
import { DIRECTIVES } from '../../../src/config/mosquitto/directives.ts'
import { crossFieldFaults } from '../../../src/config/cross-field-rules.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { codeBlock } from '../../pipeline/code-block.ts'
import { convertText, nested } from './conversion.ts'

const OPEN = 'allow_anonymous true|listener 1883'
const TLS = 'listener 8883|certfile cert|keyfile key'

/** Converts a mosquitto.conf whose lines are separated by `|`, and checks that the result is a valid configuration. */
async function convert(lines: string) {
  const { values, notes } = await convertText(lines.replaceAll('|', '\n'))
  const config = configSchema.parse(nested(values))
  assert.deepEqual(crossFieldFaults(config), [])
  return { ...config, values: Object.fromEntries(values), notes: notes.join('\n') }
}

function refuses(lines: string, line: number, reason = /./): Promise<void> {
  return assert.rejects(
    convertText(lines.replaceAll('|', '\n')),
    (error: Error & { code?: string }) => {
      assert.equal(error.code, 'CONFIG_INVALID')
      const fault = error.message.split('\n').find(text => text.includes(`mosquitto.conf line ${line}: `))
      assert.match(fault ?? '', reason, error.message)
      return true
    },
    lines,
  )
}

describe('config from-mosquitto', () => {
  let directory: string

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-convert-'))
  })

  afterEach(() => rm(directory, { recursive: true }))

  async function write(name: string, lines: string): Promise<string> {
    await writeFile(join(directory, name), lines.replaceAll('|', '\n'))
    return join(directory, name)
  }

  it('converts listeners, TLS, passwords and the ACL', async () => {
    const { values } = await convert(
      `password_file /etc/pass words|acl_file acl|listener 1883 10.0.0.1|${TLS}|cafile ca|crlfile crl|require_certificate true|` +
        'use_identity_as_username true|listener 9001|protocol websockets|listener 1884 127.0.0.1',
    )
    assert.deepEqual(values, {
      'auth.anonymous': false,
      'auth.passwordFile': '/etc/pass words',
      'auth.aclFile': 'acl',
      'mqtt.host': '10.0.0.1',
      'mqtt.port': 1883,
      'mqtt.tls.host': '::',
      'mqtt.tls.port': 8883,
      'mqtt.tls.certFile': 'cert',
      'mqtt.tls.keyFile': 'key',
      'mqtt.tls.clientCaFile': 'ca',
      'mqtt.tls.clientCrlFile': 'crl',
      'mqtt.ws.host': '::',
      'mqtt.ws.port': 9001,
      'mqtt.ws.path': '*',
      'mqtt.listeners': [{ name: 'port-1884', host: '127.0.0.1', port: 1884 }],
      'auth.refuseUnreadable': false,
      'mqtt.onDeniedWill': 'drop',
      'mqtt.onUnsupportedPrefix': 'accept',
      'mqtt.packetBytesMax': 16_777_216,
      'sessions.expiryIntervalMax': 4_294_967_295,
    })
  })

  describe('parsing of directive values', () => {
    it('reads a boolean from the first word', async () => {
      for (const value of ['true # devices only', '1', '  true  ', 'true\r', 'true false']) {
        const { mqtt } = await convert(`allow_anonymous true|${TLS}|cafile ca|require_certificate ${value}`)
        assert.equal(mqtt.listeners[0]?.tls?.clientCaFile, 'ca', value)
      }
      assert.equal((await convert('password_file p|allow_anonymous 0 # true')).auth.anonymous, false)
    })

    it('reads a number from its leading digits', async () => {
      for (const value of ['50 # per site', '50k', '+50', '50e3'])
        assert.equal((await convert(`${OPEN}|max_connections ${value}`)).mqtt.connectionsMax, 50, value)
    })

    it('keeps a # as part of a path, and adds a note about it', async () => {
      const { auth, notes } = await convert('password_file users # staff')
      assert.equal(auth.passwordFile, 'users # staff')
      assert.match(notes, /line 1: password_file: the #/)
    })

    it('accepts comments that are not UTF-8', async () => {
      const { values } = await convertText(Buffer.from('# Küche\nport 1885', 'latin1'))
      assert.equal(values.get('mqtt.port'), 1885)
    })

    for (const line of [
      'require_certificate True',
      'require_certificate yes',
      'require_certificate',
      'allow_anonymous\tfalse',
      'allow_anonymous true#x',
      'requre_certificate true',
      'max_connections many',
      'max_connections 010',
      'max_connections 0x10',
      'max_connections 4294967297',
      'listener 70000',
      'listener x',
      'protocol mqttsn',
      'password_file',
      'persistent_client_expiration 14',
      '# off\rallow_anonymous true',
      'acl_file a\0b',
      'topic read #',
      'plugin_opt_acl_file acl',
      'plugin_use absent',
      'persistence maybe',
      'constructor x',
    ])
      it(`fails on ${JSON.stringify(line)}, naming the line`, () => refuses(`${OPEN}|${line}`, 3))
  })

  describe('directives without an equivalent', () => {
    for (const line of [
      'accept_protocol_versions 5',
      'allow_zero_length_clientid false',
      'clientid_prefixes secure-',
      'max_qos 1',
      'maximum_qos 0',
      'use_username_as_clientid true',
      'use_subject_as_username 1',
      'mount_point a/',
      'global_max_clients 10',
      'websockets_origin https://a.example',
      'proxy_protocol_v2_require_tls true',
      'psk_hint h',
      'psk_file f',
      'ciphers HIGH',
      'ciphers_tls1.3 TLS_AES_256_GCM_SHA384',
      'tls_version tlsv1.3',
      'tls_engine e',
      'tls_keyform engine',
      'plugin /lib/mosquitto_dynamic_security.so',
      'auth_plugin go-auth.so',
      'global_plugin not_mosquitto_acl_file.so',
      'plugin_load a a.so',
      'bind_interface eth0',
      'max_packet_size 100',
      'message_size_limit 100',
    ])
      it(`fail the conversion: ${line}`, () => refuses(`${OPEN}|${line}`, 3, /has no equivalent/))

    it('are accepted with values that restrict nothing', async () => {
      const { values } = await convert(
        `${OPEN}|accept_protocol_versions 3, 4,5|allow_zero_length_clientid true|max_qos 2|use_username_as_clientid false|` +
          'global_max_clients -1|tls_version tlsv1.2|tls_keyform pem|message_size_limit 0|require_certificate false',
      )
      // Some of these directives show that the file is for Mosquitto 2.1.
      assert.deepEqual(values, (await convert(`${OPEN}|max_packet_size 2000000`)).values)
    })

    it('include check_retain_source, but only if an ACL is configured', async () => {
      await convert('check_retain_source true')
      await refuses('check_retain_source true|password_file p|acl_file a', 1)
    })

    it('are reported without their passwords, pre-shared keys or plugin option values, as are bridge directives', async () => {
      const { notes, values } = await convert(
        'connection up|address h|topic a|username u|password s3cret|local_password s3cret|connection psk|bridge_psk s3cret',
      )
      assert.match(notes, /line 5: password: write the password to .*up\.password/)
      assert.doesNotMatch(notes + JSON.stringify(values), /s3cret/)
      for (const text of [
        'remote_password s3cret',
        'password=s3cret',
        'password\ts3cret',
        'auth_opt_pass s3cret',
      ])
        await assert.rejects(convertText(text), ({ message }: Error) => !message.includes('s3cret'))
    })
  })

  describe('conversion of listener addresses', () => {
    for (const [lines, host] of [
      ['listener 1883', '::'],
      ['listener 1883 # note', '::'],
      ['listener 1883 10.0.0.1 # note', '10.0.0.1'],
      ['listener 1883|socket_domain ipv4', '0.0.0.0'],
      ['listener 1883|bind_interface lo', '127.0.0.1'],
      ['listener 1883 localhost|socket_domain ipv6', '::1'],
      ['listener 1883 0.0.0.0|listener 1883 ::', '::'],
      ['bind_address 10.0.0.1', '10.0.0.1'],
      ['listener 9001|protocol websockets|port 1883', '::'],
      ['persistence true', '127.0.0.1'],
    ])
      it(`binds port 1883 to ${host} for: ${lines}`, async () => {
        const { mqtt } = await convert(`allow_anonymous true|${lines}`)
        assert.deepEqual([mqtt.host, mqtt.port, mqtt.listeners], [host, 1883, []])
      })

    it('allows an IPv4 wildcard and an IPv6 address on the same port', async () => {
      const { mqtt } = await convert(`${OPEN} 0.0.0.0|listener 1883 ::1`)
      assert.equal(mqtt.listeners[0]?.host, '::1')
    })

    it('fails on an IPv6-only wildcard and on overlapping addresses with the same port', async () => {
      await refuses(`${OPEN} ::0`, 2, /IPv6 only/)
      await refuses(`${OPEN}|socket_domain ipv6`, 2, /IPv6 only/)
      await refuses(`${OPEN}|listener 1883 127.0.0.1`, 3, /same port/)
    })

    it('opens no MQTT port for an HTTP API listener or a Unix socket', async () => {
      const { values, notes } = await convert(
        `${OPEN}|listener 9883|protocol http_api|listener 0 /run/m.sock`,
      )
      assert.deepEqual(values, (await convert(OPEN)).values)
      assert.match(notes, /line 3: .*http_api\n.*line 5: .*Unix/)
    })

    it('moves the admin and mesh ports away from client listeners', async () => {
      const { admin, mesh } = await convert(
        `${OPEN}|listener 8080|protocol websockets|listener 8081|listener 7883`,
      )
      assert.deepEqual([admin.port, mesh.port], [8082, 7884])
    })

    it('requires a PROXY header on the listeners where Mosquitto required one', async () => {
      const any = ['0.0.0.0/0', '::/0']
      assert.deepEqual((await convert(`${OPEN}|enable_proxy_protocol 2`)).mqtt.proxyProtocol, any)
      const { mqtt } = await convert(`${OPEN}|enable_proxy_protocol 1|listener 1884`)
      assert.deepEqual([mqtt.port, mqtt.proxyProtocol, mqtt.listeners[0]?.proxyProtocol], [1884, [], any])
    })
  })

  describe('conversion of authentication settings', () => {
    it('refuses anonymous clients by default once a listener is declared', async () => {
      assert.equal((await convert('')).auth.anonymous, true)
      const { values, notes } = await convertText('listener 1883')
      assert.equal(values.get('auth.anonymous'), false)
      assert.match(notes.join('\n'), /refuses every client/)
    })

    it('disables mqtt.port if the only Mosquitto listener uses TLS and a password file', async () => {
      const { auth, mqtt } = await convert(`allow_anonymous true|password_file p|${TLS}`)
      assert.deepEqual(
        [mqtt.enabled, auth.anonymous, auth.order, mqtt.tls.clientCaFile],
        [false, false, ['certificate'], undefined],
      )
      assert.deepEqual(mqtt.listeners[0]?.auth, { anonymous: true, order: ['passwordFile'] })
    })

    it('lets listener_allow_anonymous override allow_anonymous', async () => {
      const { auth, mqtt } = await convert(
        `password_file p|${OPEN}|listener_allow_anonymous false|listener 1884`,
      )
      assert.deepEqual([auth.anonymous, mqtt.listeners[0]?.auth.anonymous], [false, true])
    })

    it('converts the Sparkplug plugin to the rules in the manual', async () => {
      const { rules } = await convert(`${OPEN}|plugin /usr/lib/mosquitto_sparkplug_aware.so`)
      assert.deepEqual({ rules }, parse(codeBlock('docs/use/RULES.md', 'yaml', 'sparkplug')))
    })

    it('converts the password-file and ACL-file plugins', async () => {
      const { auth, mqtt } = await convert(
        'global_plugin /usr/lib/mosquitto_acl_file.so|plugin_opt_acl_file acl|' +
          'plugin_load pw /usr/lib/mosquitto_password_file.so|plugin_opt_password_file users|' +
          'plugin mosquitto_persist_sqlite.so|plugin_opt_sync full|listener 1883|plugin_use pw|listener 1884',
      )
      assert.deepEqual(
        [auth.aclFile, auth.passwordFile, mqtt.port, mqtt.listeners],
        ['acl', 'users', 1883, []],
      )
      await refuses(`${OPEN}|plugin mosquitto_acl_file.so`, 3, /plugin_opt_acl_file is missing/)
    })

    it('fails when listeners have different password or ACL files', async () => {
      const first = 'per_listener_settings true|listener 1883|password_file a|acl_file b|listener 1884'
      await refuses(`${first}|password_file c`, 6, /differs from/)
      await refuses(`${first}|password_file a|acl_file c`, 7, /differs from/)
      assert.match((await convert(`${first}|allow_anonymous true`)).notes, /Mosquitto has none on port 1884/)
    })

    it('fails when it is unclear which listener an option belongs to', async () => {
      await refuses('password_file p|per_listener_settings true', 2)
      await refuses('per_listener_settings true|per_listener_settings false', 2)
      await refuses('per_listener_settings true|acl_file a|listener 1883|allow_anonymous true', 2)
      await refuses(`require_certificate true|${TLS}`, 1)
      await refuses(`${TLS}|port 1883|require_certificate true`, 5)
    })

    it('fails on incomplete TLS settings instead of opening the port', async () => {
      await refuses(`${TLS}|require_certificate true`, 4)
      await refuses(`${TLS}|capath certs|require_certificate true`, 4)
      await refuses(`${TLS}|cafile ca|use_identity_as_username true`, 5)
      await refuses(`${OPEN}|keyfile key`, 3)
      await refuses(`${OPEN}|enable_proxy_protocol 2|require_certificate true`, 4)
    })

    it('fails on an ACL with which the node would not start', async () => {
      for (const [rules, expected] of [
        ['pattern #|pattern deny $share/g/a', /line 2 of the ACL: the denial cannot work/],
        ['pattern deny a/b|topic a/#', /line 1 of the ACL: the denial cannot work/],
        ['topic raed a', /line 1: "raed"/],
      ] as const)
        await refuses(`${OPEN}|acl_file ${await write('c', rules)}`, 3, expected)
    })

    it('fails on a grant with a placeholder within a level only in a file of Mosquitto 2.1', async () => {
      const acl = await write('d', 'pattern deny x-%c|pattern write own/%c|pattern write dev-%c/#')
      const listener = 'listener 1883|password_file p'
      const plugin = `plugin mosquitto_acl_file.so|plugin_opt_acl_file ${acl}`
      await refuses(`${listener}|${plugin}`, 4, /line 3 of the ACL .* within a topic level/)
      await refuses(`${listener}|acl_file ${acl}|global_max_connections 9`, 3, /within a topic level/)
      assert.match((await convert(`${listener}|acl_file ${acl}`)).notes, /grants access, as in 2.0/)
    })

    it('keeps the default packet size of Mosquitto 2.1', async () => {
      const conf = 'listener 1883|listener_allow_anonymous true'
      assert.equal((await convert(conf)).mqtt.packetBytesMax, 2_000_000)
      assert.equal((await convert(`${conf}|max_packet_size 3000000`)).mqtt.packetBytesMax, 3_000_000)
    })

    it('warns about per-user ACL rules without a password file, and fails if ignoring them would grant access', async () => {
      const granting = await write('a', 'user plug|topic write tele/#|pattern write own/%u')
      assert.match((await convert(`${OPEN}|acl_file ${granting}`)).notes, /line 3: acl_file: .*anonymous/)
      for (const rules of [
        'pattern #|user a|topic deny x',
        'pattern #|pattern deny x/%u',
        'topic #|user guest',
      ])
        await refuses(`${OPEN}|acl_file ${await write('b', rules)}`, 3, /lift restrictions/)
      await refuses(`${OPEN}|acl_file ${directory}/absent`, 3, /cannot be read/)
    })
  })

  describe('conversion of limits', () => {
    it('converts the limits on connections, packets, sessions and queues', async () => {
      const { mqtt, sessions, queues } = await convert(
        `${OPEN}|max_topic_alias 3|global_max_connections 70|max_inflight_messages 1000|max_packet_size 9000|` +
          'message_size_limit 4096|max_keepalive 120|sys_interval 65535|retain_available false|' +
          'max_queued_messages 500|max_queued_bytes 20000|persistent_client_expiration 2w',
      )
      assert.deepEqual(
        [mqtt.topicAliasMax, mqtt.connectionsMax, mqtt.packetBytesMax, mqtt.keepAliveMax, mqtt.sysIntervalMs],
        [3, 70, 4096, 120, 3_600_000],
      )
      assert.deepEqual(
        [
          mqtt.retainAvailable,
          sessions.inflightMax,
          sessions.expiryIntervalMax,
          queues.sessionMessagesMax,
          queues.sessionBytesMax,
        ],
        [false, 1000, 1_209_600, 500, 20_000],
      )
    })

    it('keeps the connection limit of one listener among several', async () => {
      const { mqtt } = await convert(`${OPEN}|max_connections 5|listener 1884`)
      assert.deepEqual(
        mqtt.listeners.map(({ port, connectionsMax }) => [port, connectionsMax]),
        [[1883, 5]],
      )
    })

    it('adds a note when a limit exceeds what Grapevine supports', async () => {
      const { mqtt, notes } = await convert('max_packet_size 268435455')
      assert.equal(mqtt.packetBytesMax, 16_777_216)
      assert.match(notes, /max_packet_size: .*16777216/)
    })
  })

  describe('reading of configuration files', () => {
    async function convertWith(main: string, included: Record<string, string>) {
      await mkdir(join(directory, 'conf.d'), { recursive: true })
      for (const [name, lines] of Object.entries(included)) await write(`conf.d/${name}`, lines)
      const file = await write('mosquitto.conf', main.replace('INCLUDE', `include_dir ${directory}/conf.d`))
      return (await convertConf(await readConf(file), aclFileFault)).values
    }

    it('adds a note for a log_dest file line, saying that Grapevine logs to standard error', async () => {
      const { notes } = await convertText('log_dest file /var/m.log')
      assert.match(notes.join('\n'), /logs to standard error/)
    })

    it('converts a stock configuration whose include directory has no .conf file', async () => {
      const stock =
        'pid_file /run/m.pid|persistence true|persistence_location /var/m/|log_dest file /var/m.log|INCLUDE'
      assert.equal((await convertWith(stock, { README: 'Any text' })).get('mqtt.host'), '127.0.0.1')
    })

    it('reads included files in Mosquitto’s order', async () => {
      const included = { 'aa.conf': 'allow_anonymous false', 'Ab.conf': 'allow_anonymous true', '.conf': 'x' }
      assert.equal((await convertWith('INCLUDE', included)).get('auth.anonymous'), false)
    })

    it('resumes the listener of the main file after an include', async () => {
      const values = await convertWith(
        `${TLS}|INCLUDE|cafile ca|require_certificate true|use_identity_as_username true`,
        {
          'a.conf': 'log_type all',
        },
      )
      assert.deepEqual([values.get('mqtt.tls.port'), values.get('mqtt.tls.clientCaFile')], [8883, 'ca'])
    })

    it('fails on a listener option after an include that declares listeners', async () => {
      const main = 'per_listener_settings true|listener 1883|INCLUDE|allow_anonymous true'
      await assert.rejects(
        convertWith(main, { 'a.conf': 'listener 1884' }),
        /line 4: allow_anonymous: .*may lose/,
      )
    })

    it("fails on an included file that continues the main file's listener or has its own include_dir", async () => {
      for (const line of ['require_certificate true', `include_dir ${directory}`])
        await assert.rejects(convertWith(`${TLS}|INCLUDE`, { 'a.conf': line }), /a\.conf line 1: /)
    })

    it('fails on a missing include directory', async () => {
      await assert.rejects(
        readConf(await write('m.conf', `|include_dir ${directory}/absent`)),
        /m\.conf line 2: include_dir/,
      )
    })

    it('refuses more than 1 MiB, counting included files', async () => {
      const half = '#'.repeat(CONF_BYTES_MAX / 2)
      await assert.rejects(
        convertWith(`${half}|INCLUDE`, { 'a.conf': half }),
        /a\.conf exceeds the limit of 1 MiB/,
      )
      await assert.rejects(
        readConf(await write('big.conf', `${half}|${half}`)),
        /big\.conf exceeds the limit/,
      )
    })
  })

  it('is documented in docs/start/FROM-MOSQUITTO.md for every known directive, except bridge directives', async () => {
    const page = await readFile(join(import.meta.dirname, '../../../docs/start/FROM-MOSQUITTO.md'), 'utf8')
    const missing = [...DIRECTIVES].filter(
      ([name, { kind }]) => kind !== 'bridge' && !new RegExp(`\`${name}[\` ]`).test(page),
    )
    assert.deepEqual(
      missing.map(([name]) => name),
      [],
    )
  })
})
