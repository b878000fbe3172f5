import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { cleanEnvironment, grapevine } from './run-cli.ts'

/** A preload script that prints the files loaded from node_modules, except native addons. */
const printPackages = `
  import { registerHooks } from 'node:module'
  registerHooks({ load(url, context, next) {
    if (url.includes('/node_modules/')) process.stdout.write('loads ' + url + '\\n')
    return next(url, context)
  } })`

describe('grapevine start', () => {
  let directory: string

  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'grapevine-start-'))))
  afterEach(() => rmSync(directory, { recursive: true }))

  /** `node` holds flags for Node.js, `flags` those for `grapevine start`. */
  const start = (node: readonly string[], flags: readonly string[]) => {
    const ports = [
      '--mqtt.port',
      '0',
      '--mesh.port',
      '0',
      '--admin.port',
      '0',
      '--auth.anonymous',
      '--mqtt.host',
      '127.0.0.1',
      '--log.level',
      'warn',
    ]
    const data = ['--node.dataDir', join(directory, 'data')]
    return spawn(process.execPath, [...node, grapevine, 'start', ...data, ...ports, ...flags], {
      env: cleanEnvironment(),
      stdio: ['ignore', 'pipe', 'inherit'],
    })
  }

  /** Returns the packages loaded by a node that runs until it is ready. */
  const packagesOf = async (...flags: string[]): Promise<ReadonlySet<string>> => {
    const preload = `data:text/javascript,${encodeURIComponent(printPackages)}`
    const child = start(['--import', preload], flags)
    let output = ''
    for await (const text of child.stdout.setEncoding('utf8')) {
      output += String(text)
      if (/^ready$/m.test(output) && !child.killed) child.kill()
    }
    assert(/^ready$/m.test(output), 'it became ready')
    return new Set(
      Array.from(output.matchAll(/\/node_modules\/((?:@[^/]+\/)?[^/]+)/g), ([, name = '']) => name),
    )
  }

  it('does not load the etcd, mesh, JWT, WebSocket, OpenTelemetry, Kafka or PostgreSQL packages for a single node that uses none of them', async () => {
    const packages = await packagesOf()
    assert(packages.has('fastify'), 'it sees what is loaded')
    for (const name of [
      'etcd3',
      '@grpc/grpc-js',
      'protobufjs',
      'libp2p',
      '@libp2p/gossipsub',
      'jose',
      'ws',
      'ajv',
      're2js',
      '@marcbachmann/cel-js',
      '@opentelemetry/api',
      '@platformatic/kafka',
      'pg',
      'undici',
      '@inquirer/password',
    ])
      assert(!packages.has(name), name)
  })

  it('loads the WebSocket package when a WebSocket port is set', async () => {
    assert((await packagesOf('--mqtt.ws.port', '0')).has('ws'))
  })
})
