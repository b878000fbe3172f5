import { spawnSync } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { BrokerPeer, RunningBroker, StartOptions } from './broker-peer.ts'
import { freePorts } from './free-ports.ts'
import { launch } from './launch.ts'

/** Debian installs Mosquitto in /usr/sbin, which is only on root's PATH. */
const daemonPath = '/usr/sbin/mosquitto'
const command = existsSync(daemonPath) ? daemonPath : 'mosquitto'

/** The Eclipse Mosquitto broker, run from /usr/sbin or PATH for comparison. */
export const mosquitto: BrokerPeer = {
  name: 'mosquitto',
  settings:
    'persistence off, no queue limit, 1000 in flight, set_tcp_nodelay in latency scenarios; otherwise as shipped',
  hasTls: true,
  hasWebSocket: true,

  check() {
    // `mosquitto -h` prints the version but exits with 3, so the exit status is ignored.
    const { error, stdout } = spawnSync(command, ['-h'], { encoding: 'utf8' })
    const version = /mosquitto version (\S+)/.exec(error === undefined ? stdout : '')?.[1]
    if (version !== undefined) return { version }
    return { missing: 'mosquitto is not installed; apt-get install mosquitto (or your system’s package)' }
  },

  start: options => startMosquitto(options),
}

/** Starts Mosquitto with `moreLines` appended to the generated configuration file. */
export async function startMosquitto(
  { core, directory, signal, tuneFor, certificate, isWebSocket = false }: StartOptions,
  moreLines: readonly string[] = [],
): Promise<RunningBroker> {
  const [port = 0, tlsPort = 0, webSocketPort = 0] = await freePorts(3)
  const file = join(directory, `mosquitto-${port}.conf`)
  const tls =
    certificate === undefined ? [] : [`certfile ${certificate.certFile}`, `keyfile ${certificate.keyFile}`]
  const webSocket = [
    `listener ${webSocketPort} 127.0.0.1`,
    'protocol websockets',
    'socket_domain ipv4',
    ...tls,
  ]
  const lines = [
    // `user root`: when started by root, Mosquitto would otherwise switch to a user who cannot read the key.
    ...(certificate === undefined ? [] : ['user root', `listener ${tlsPort} 127.0.0.1`, ...tls]),
    ...(isWebSocket ? webSocket : []),
    `listener ${port} 127.0.0.1`,
    'allow_anonymous true',
    'persistence false',
    'max_queued_messages 0',
    'max_inflight_messages 1000',
    'log_type error',
    // Nagle's algorithm raises Mosquitto's throughput by a quarter, but also its p99 latency to milliseconds.
    `set_tcp_nodelay ${tuneFor === 'latency'}`,
    ...moreLines,
  ]
  writeFileSync(file, `${lines.join('\n')}\n`)
  const broker = await launch({ name: 'mosquitto', command, args: ['-c', file], core, port, signal })
  return { ...broker, tlsPort, webSocketPort }
}
