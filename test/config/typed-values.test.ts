import assert from 'node:assert/strict'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { adminClient, quantity } from '../../cli/admin/admin-options.ts'
import { configKeys, valueAt } from '../../src/config/config-keys.ts'
import { resolveConfig } from '../../src/config/load-config.ts'
import { runCli } from '../cli/run-cli.ts'

describe('parsing of configuration values with units and alternative spellings', () => {
  const keys = configKeys()
  let directory: string

  before(async () => (directory = await mkdtemp(join(tmpdir(), 'grapevine-values-'))))
  after(() => rm(directory, { recursive: true }))

  /** Returns three functions that set `path` to `text` by file, variable and flag, and return the parsed value. */
  function loaders(path: string, text: string): (() => Promise<unknown>)[] {
    const file = join(directory, 'grapevine.yaml')
    const variable = keys.find(key => key.path === path)?.variable ?? assert.fail(path)
    return [{ file }, { env: { [variable]: text } }, { flags: { [path]: text } }].map(source => async () => {
      await writeFile(file, `${path}: ${text}\n`)
      return valueAt((await resolveConfig({ env: {}, flags: {}, ...source })).config, path)
    })
  }

  const accepted: [path: string, text: string, value: unknown][] = [
    ['coordination.leaseTtlMs', '10s', 10_000],
    ['coordination.leaseTtlMs', '12000', 12_000],
    ['retained.tombstoneTtlMs', '1h30m', 5_400_000],
    ['retained.tombstoneTtlMs', '1.1 hours', 3_960_000],
    ['sessions.expiryIntervalMax', '7d', 604_800],
    ['sessions.expiryIntervalMax', '3600', 3600],
    ['mqtt.keepAliveMax', '2m', 120],
    ['mqtt.sysIntervalMs', '0s', 0],
    ['retained.bytesMax', '1GB', 1_000_000_000],
    ['queues.sessionBytesMax', '512MiB', 512 * 2 ** 20],
    ['storage.freeBytesMin', '1.5 Gi', 1.5 * 2 ** 30],
    ['limits.publishBytesPerSecond', '64kb', 64_000],
    ['log.level', 'INFO', 'info'],
    ['node.workers', 'Auto', 'auto'],
    ['retained.sharedIndexMessagesMin', 'Off', 'off'],
    ['retained.sharedIndexMessagesMin', '0', 0],
    ['auth.anonymous', 'yes', true],
    ['auth.anonymous', '1', true],
    ['mqtt.retainAvailable', 'OFF', false],
    ['node.id', '1', '1'],
    ['node.id', '007', '007'],
    ['node.cluster', '1.10', '1.10'],
    [
      'coordination.etcd.endpoints',
      'etcd-0:2379, 10.0.0.2:2379',
      ['http://etcd-0:2379', 'http://10.0.0.2:2379'],
    ],
    [
      'mesh.announce',
      '10.0.0.1:7883,a.example:7884,[fd00::1]:1',
      ['/ip4/10.0.0.1/tcp/7883', '/dns/a.example/tcp/7884', '/ip6/fd00::1/tcp/1'],
    ],
  ]
  for (const [path, text, value] of accepted)
    it(`reads ${path}: ${text} from the file, a variable and a flag`, async () => {
      for (const load of loaders(path, text)) assert.deepEqual(await load(), value)
    })

  it('reads false in a file as off, because Helm rewrites that word', async () => {
    const [fromFile] = loaders('retained.sharedIndexMessagesMin', 'false')
    assert.equal(await fromFile?.(), 'off')
  })

  it('converts the values of list items', async () => {
    const text = '[{ name: 0042, filters: [2024], maxBytes: 1MiB, maxAgeMs: 7d, ordered: yes }]'
    for (const load of loaders('queues.declared', text)) {
      const [{ name, filters, maxBytes, maxAgeMs, ordered } = {}] = (await load()) as Record<
        string,
        unknown
      >[]
      assert.deepEqual(
        [name, filters, maxBytes, maxAgeMs, ordered],
        ['0042', ['2024'], 2 ** 20, 604_800_000, true],
      )
    }
  })

  const refused: [path: string, text: string, message: RegExp][] = [
    ['coordination.leaseTtlMs', '10MB', /milliseconds or a duration such as .*, got "10MB"/],
    ['coordination.leaseTtlMs', '1M', /a duration such as/],
    ['coordination.leaseTtlMs', '1,5s', /a duration such as/],
    ['coordination.leaseTtlMs', '1m30', /a duration such as/],
    ['coordination.leaseTtlMs', '-5s', /a duration such as/],
    ['mqtt.keepAliveMax', '500ms', /a whole number of seconds/],
    ['retained.bytesMax', '10s', /a size such as .*, got "10s"/],
    ['retained.bytesMax', '512M', /a size such as 512MiB/],
    ['mqtt.packetBytesMax', '1kB', /1024, got 1000 bytes/],
    ['mqtt.receiveMax', '1kB', /expected number, got "1kB"/],
    ['retained.sharedIndexMessagesMin', 'auto', /or off, got "auto"/],
    ['node.workers', 'off', /or auto, got "off"/],
    ['auth.anonymous', 'maybe', /expected true or false/],
    ['queues.declared', '[{ name: a, maxAgeMs: 1GB }]', /a: maxAgeMs: expected .* a duration/],
    ['coordination.etcd.endpoints', 'etcd-0', /expected host:port, or a URL/],
    ['mesh.announce', '10.0.0.1:70000', /expected host:port/],
    ['mesh.announce', '10.0.0.300:7883', /expected host:port/],
  ]
  for (const [path, text, message] of refused)
    it(`refuses ${path}: ${text}`, async () => {
      for (const load of loaders(path, text))
        await assert.rejects(load(), { code: 'CONFIG_INVALID', message })
    })

  it('reads the value of a boolean flag, and refuses an invalid one', async function () {
    this.timeout(60_000)
    const flags = [
      '--auth.anonymous',
      'yes',
      '--mqtt.retainAvailable=ON',
      '--mqtt.sharedAvailable=no',
      '--json=1',
    ]
    const { stdout } = await runCli(['config', 'print', ...flags])
    const { values } = JSON.parse(stdout) as { values: Record<string, { value: unknown }> }
    const paths = ['auth.anonymous', 'mqtt.retainAvailable', 'mqtt.sharedAvailable']
    assert.deepEqual(
      paths.map(path => values[path]?.value),
      [true, true, false],
    )
    const { code, stderr } = await runCli(['config', 'print', '--auth.anonymous=maybe'])
    assert.equal(code, 2)
    assert.match(stderr, /--auth\.anonymous must be true or false/)
  })

  it('accepts host:port for --admin, and units in the flags of admin commands', () => {
    assert.equal(adminClient({ admin: 'node-1:8081', json: false }).url, 'http://node-1:8081')
    assert.equal(quantity('seconds', '2m', 'seconds', 1, 600), 120)
    assert.throws(() => quantity('seconds', '1h', 'seconds', 1, 600), /from 1 to 600 seconds, got "1h"/)
    assert.throws(
      () => quantity('max-bytes', '7d', 'bytes', 1, 600),
      /--max-bytes must be a number of bytes or a size/,
    )
  })
})
