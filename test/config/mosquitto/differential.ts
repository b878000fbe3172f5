/** Runs Mosquitto and Grapevine on generated configurations and compares which clients they admit and where those may publish. */
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir, userInfo } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import mqtt, { type IClientOptions } from 'mqtt'
import { freePorts } from '../../../bench/peers/free-ports.ts'
import { aclFileFault } from '../../../src/auth/acl-file.ts'
import { readConf } from '../../../src/config/mosquitto/conf-files.ts'
import { convertConf } from '../../../src/config/mosquitto/convert.ts'
import { crossFieldFaults } from '../../../src/config/cross-field-rules.ts'
import { configSchema } from '../../../src/config/schema.ts'
import { GrapevineError } from '../../../core/errors.ts'
import { createNode } from '../../../src/node/wiring/create-node.ts'
import { Authority, type Issued } from '../../support/authority.ts'
import { silentLogger } from '../../support/silent-logger.ts'
import { nested } from './conversion.ts'

const on = fc.constantFrom('true', '1', 'true # why', ' true ')
const off = fc.constantFrom('false', '0', 'false # true')
const sometimes = <T>(arbitrary: fc.Arbitrary<T>, oneIn: number): fc.Arbitrary<T | undefined> =>
  fc.oneof({ arbitrary: fc.constant(undefined), weight: oneIn - 1 }, { arbitrary, weight: 1 })

const access = fc.record({
  allow_anonymous: fc.oneof(on, on, off, fc.constant(undefined)),
  password_file: fc.constantFrom('@users', '@users', '@users', undefined, undefined),
  acl_file: fc.constantFrom(undefined, undefined, undefined, '@acl', '@acl', '@public-acl'),
})
const certificates = fc.oneof(
  fc.constant({}),
  fc.record({ cafile: fc.constant('@ca/ca.crt'), require_certificate: off }),
  ...[off, on].map(identity =>
    fc.record({
      cafile: fc.constant('@ca/ca.crt'),
      crlfile: sometimes(fc.constant('@ca/ca.crl'), 2),
      require_certificate: on,
      use_identity_as_username: identity,
    }),
  ),
)
const listener = fc.record({
  isWebSocket: fc.boolean(),
  tls: sometimes(certificates, 2),
  access,
  isIncluded: fc.constantFrom(false, false, true),
  extra: sometimes(
    fc.constantFrom(
      'max_connections 500 # each',
      'max_topic_alias 5',
      'clientid_prefixes x-',
      'use_username_as_clientid true',
      'password_file @others',
    ),
    6,
  ),
})
const setup = fc.record({
  perListener: fc.oneof(on, off, fc.constant(undefined)),
  access,
  linesAfterInclude: fc.constantFrom(0, 0, 0, 1, 2),
  listeners: fc.array(listener, { minLength: 1, maxLength: 3 }).map(listeners =>
    // Use TCP for the first listener and any with a CRL: Mosquitto 2.0 needs a TCP listener to start, and ignores crlfile on WebSocket.
    listeners.map((each, index) => {
      const hasCrl = each.tls !== undefined && 'crlfile' in each.tls && each.tls.crlfile !== undefined
      return { ...each, isWebSocket: each.isWebSocket && index > 0 && !hasCrl }
    }),
  ),
})
type Setup = typeof setup extends fc.Arbitrary<infer T> ? T : never

const LOGINS: Readonly<Record<string, IClientOptions>> = {
  anonymous: {},
  alice: { username: 'alice', password: 'right' },
  'wrong password': { username: 'alice', password: 'wrong' },
  'user of the other file': { username: 'bob', password: 'right' },
}
const TOPICS = ['public', 'alice', 'own/alice', 'own/lamp']
const ENV = { ...process.env, PATH: `${process.env['PATH'] ?? ''}:/usr/sbin` }

/** Maps each admitted client to the topics that it may publish to. Refused clients are absent. */
type Outcome = Map<string, string[]>

class Bench {
  readonly directory = mkdtempSync(join(tmpdir(), 'grapevine-differential-'))
  readonly #server: Issued
  readonly #certificates: Readonly<Record<string, Partial<Issued>>>
  readonly #ca: string
  #runs = 0

  constructor() {
    const { directory } = this
    const authority = new Authority(directory, 'ca')
    this.#ca = readFileSync(authority.caFile, 'utf8')
    this.#server = authority.issue('/CN=server', { names: 'IP:127.0.0.1' })
    const revoked = authority.issue('/CN=old')
    authority.revoke(revoked)
    const foreign = new Authority(directory, 'foreign').issue('/CN=alice')
    this.#certificates = { none: {}, valid: authority.issue('/CN=lamp'), revoked, foreign }
    for (const [file, user] of Object.entries({ users: 'alice', others: 'bob' }))
      execFileSync('mosquitto_passwd', ['-c', '-b', join(directory, file), user, 'right'], {
        env: ENV,
        stdio: 'pipe',
      })
    const rules = 'user alice\ntopic alice\npattern own/%u\n'
    writeFileSync(join(directory, 'acl'), rules)
    writeFileSync(join(directory, 'public-acl'), `topic public\n${rules}`)
  }

  /**
   * Asserts that both brokers admit the same clients, and that Grapevine lets them publish to no additional topics.
   * Returns false if it skips the configuration, as when the conversion fails.
   */
  async compare(given: Setup): Promise<boolean> {
    const directory = join(this.directory, `run-${this.#runs++}`)
    const ports = await freePorts(given.listeners.length)
    const { file, text } = this.#write(directory, given, ports)
    const urls = given.listeners.map(({ isWebSocket, tls }, index) => {
      return `${isWebSocket ? 'ws' : 'mqtt'}${tls ? 's' : ''}://127.0.0.1:${ports[index]}`
    })
    let config
    try {
      const { values } = await convertConf(await readConf(file), aclFileFault)
      const own = {
        node: { dataDir: join(directory, 'data') },
        admin: { port: 0 },
        mesh: { host: '127.0.0.1', port: 0 },
      }
      config = configSchema.parse({ ...nested(values), ...own })
    } catch (error) {
      if (error instanceof GrapevineError) return false
      throw error
    }
    const expected = await withMosquitto(file, () => this.#probe(urls))
    if (expected === undefined) return false
    const faults = crossFieldFaults(config)
    // Grapevine does not start if no client could connect.
    if (expected.size === 0 && faults.length > 0) return false
    assert.deepEqual(faults, [], text)

    const node = await createNode(config, { logger: silentLogger })
    try {
      await node.whenReady()
      // Probe all of Grapevine's listeners, so that the comparison fails if a port that Mosquitto lacks admits a client.
      const actual = await this.#probe(node.listeners)
      assert.deepEqual(
        [...actual.keys()].sort(),
        [...expected.keys()].sort(),
        `different clients are admitted by\n${text}`,
      )
      for (const [client, topics] of actual) {
        const extra: string[] = topics.filter(topic => expected.get(client)?.includes(topic) !== true)
        assert.deepEqual(extra, [], `${client} may publish to more topics under\n${text}`)
      }
    } finally {
      await node.stop()
    }
    return true
  }

  #write(directory: string, given: Setup, ports: readonly number[]): { file: string; text: string } {
    const linesOf = (options: Readonly<Record<string, string | undefined>>): string[] =>
      Object.entries(options).flatMap(([name, value]) => (value === undefined ? [] : `${name} ${value}`))
    const isPerListener = /^ ?(true|1)/.test(given.perListener ?? '')
    const main = linesOf({ user: userInfo().username, per_listener_settings: given.perListener })
    if (!isPerListener) main.push(...linesOf(given.access))
    const included: string[] = []
    for (const [index, { isWebSocket, tls, access: own, isIncluded, extra }] of given.listeners.entries()) {
      const lines = isIncluded ? included : main
      lines.push(`listener ${ports[index]} 127.0.0.1 # number ${index}`)
      if (isWebSocket) lines.push('protocol websockets # browsers', 'socket_domain ipv4')
      if (tls)
        lines.push(...linesOf({ certfile: this.#server.certFile, keyfile: this.#server.keyFile, ...tls }))
      if (isPerListener) lines.push(...linesOf(own))
      if (extra !== undefined) lines.push(extra)
    }
    main.splice(main.length - given.linesAfterInclude, 0, `include_dir ${directory}/conf.d`)
    const render = (lines: readonly string[]): string =>
      `${lines.join('\n').replaceAll(' @', ` ${this.directory}/`)}\n`
    const file = join(directory, 'mosquitto.conf')
    mkdirSync(join(directory, 'conf.d'), { recursive: true })
    writeFileSync(file, render(main))
    writeFileSync(join(directory, 'conf.d', 'more.conf'), render(included))
    return { file, text: render([...main, '# conf.d/more.conf', ...included]) }
  }

  async #probe(urls: readonly string[]): Promise<Outcome> {
    const outcome: Outcome = new Map()
    for (const url of urls) {
      const certificates = Object.entries(/^(mqtts|wss):/.test(url) ? this.#certificates : { none: {} })
      for (const [name, certificate] of certificates) {
        const attempts = Object.entries(LOGINS).map(async ([login, options]) => {
          const topics = await attempt(url, { ...options, ...certificate, ca: this.#ca })
          if (topics !== undefined) outcome.set(`${url}, ${login}, certificate: ${name}`, topics)
        })
        await Promise.all(attempts)
      }
    }
    return outcome
  }
}

/** Returns the topics that the client may publish to, or undefined if it is refused. */
async function attempt(url: string, options: IClientOptions): Promise<string[] | undefined> {
  const client = mqtt.connect(url, { ...options, protocolVersion: 5, reconnectPeriod: 0 })
  try {
    const isAdmitted = await new Promise(resolve => {
      client.once('connect', () => resolve(true))
      client.once('close', () => resolve(false))
      client.on('error', () => resolve(false))
    })
    if (isAdmitted === false) return undefined
    const results = await Promise.allSettled(TOPICS.map(topic => client.publishAsync(topic, '', { qos: 1 })))
    return TOPICS.filter((_, index) => results[index]?.status === 'fulfilled')
  } finally {
    client.end(true)
  }
}

/** Runs Mosquitto with the file while `use` runs. Returns undefined if Mosquitto rejects the file. */
async function withMosquitto<T>(file: string, use: () => Promise<T>): Promise<T | undefined> {
  const broker = spawn('mosquitto', ['-c', file], { env: ENV, stdio: ['ignore', 'ignore', 'pipe'] })
  const closed = new Promise(resolve => broker.once('close', resolve))
  const kill = (): void => void broker.kill('SIGKILL')
  process.once('exit', kill)
  try {
    let log = ''
    const isRunning = await new Promise((resolve, reject) => {
      broker.once('error', reject).once('exit', () => resolve(false))
      broker.stderr.on('data', chunk => {
        if (/version \S+ running/.test((log += String(chunk)))) resolve(true)
      })
    })
    return isRunning === true ? await use() : undefined
  } finally {
    process.off('exit', kill)
    kill()
    await closed
  }
}

/** Compares `count` generated configurations, and fails if fewer than a third of them run on both brokers. */
export async function compareWithMosquitto(seed: number, count: number): Promise<void> {
  const bench = new Bench()
  try {
    let compared = 0
    for (const given of await fc.sample<Setup>(setup, { seed, numRuns: count, plugins: [fc.unbiased()] }))
      if (await bench.compare(given)) compared++
    assert.ok(compared >= count / 3, `only ${compared} of ${count} configurations were compared`)
  } finally {
    rmSync(bench.directory, { recursive: true, force: true })
  }
}
