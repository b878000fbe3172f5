import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { freePorts } from '../../bench/peers/free-ports.ts'
import { debianTool } from '../../scripts/deploy-tools.ts'

const shipped = join(import.meta.dirname, '../../deploy/balancers')

export interface NodePorts {
  readonly tls: number
  readonly admin: number
}

export interface Balancer {
  /** The TLS passthrough port. */
  readonly port: number
  /** Resolves once the program has logged `text`. */
  untilLogged(text: string): Promise<void>
  stop(): Promise<void>
}

/** Runs the shipped configuration on loopback, in front of three nodes. `root` is the result of `debianPrograms`. */
export async function startBalancer(
  root: string,
  program: 'haproxy' | 'nginx',
  nodes: readonly NodePorts[],
): Promise<Balancer> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-balancer-'))
  const [plainPort = 0, port = 0] = await freePorts(2)
  const isNginx = program === 'nginx'
  const modules = ['stream', 'stream_js'].map(
    name => `load_module ${root}/usr/lib/nginx/modules/ngx_${name}_module.so;`,
  )
  let text = (await readFile(join(shipped, isNginx ? 'nginx.conf' : 'haproxy.cfg'), 'utf8'))
    .replace(/^ +(bind|listen) :?1883/m, `$1 127.0.0.1:${plainPort}`)
    .replace(/^ +(bind|listen) :?8883/m, `$1 127.0.0.1:${port}`)
    .replace(/^resolvers dns\n.*| resolvers dns| port 8080|^worker_rlimit_nofile.*/gm, '')
    .replace(/^include .*/m, `daemon off; pid nginx.pid; ${modules.join(' ')}`)
    .replace(/worker_connections \d+/, 'worker_connections 512')
    .replace('from mqtt-client-id.js', `from ${shipped}/mqtt-client-id.js`)
  // The servers for plain MQTT only receive health checks here.
  for (const [index, { tls, admin }] of nodes.entries())
    text = text
      .replace(`node-${index}:1883`, `127.0.0.1:${admin}`)
      .replace(`node-${index}:8883`, `127.0.0.1:${tls}`)
  const file = join(directory, 'configuration')
  await writeFile(file, text)

  const { command, env } = debianTool(root, `usr/sbin/${program}`)
  const args = isNginx ? ['-e', 'stderr', '-p', directory, '-c', file] : ['-db', '-n', '256', '-f', file]
  const child = spawn(command[0]!, args, { env, stdio: ['ignore', 'ignore', 'pipe'] })
  const exited = once(child, 'exit')
  let log = ''
  child.stderr.on('data', (chunk: Buffer) => (log += chunk.toString()))
  while (!(await isListening(port))) {
    assert.equal(child.exitCode ?? child.signalCode, null, log)
    await delay(50)
  }
  return {
    port,
    async untilLogged(wanted) {
      while (!log.includes(wanted)) await once(child.stderr, 'data')
    },
    async stop() {
      child.kill()
      await exited
      await rm(directory, { recursive: true, force: true })
    },
  }
}

function isListening(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1')
  return once(socket, 'connect')
    .then(() => true)
    .catch(() => false)
    .finally(() => socket.destroy())
}
