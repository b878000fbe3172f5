import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { BrokerPeer } from './broker-peer.ts'
import { freePorts } from './free-ports.ts'
import { launch } from './launch.ts'

/** The FlashMQ broker, run from PATH for comparison. */
export const flashmq: BrokerPeer = {
  name: 'flashmq',
  settings:
    'one thread, no persistence, tcp_nodelay, limits on pending QoS messages raised; otherwise as shipped',
  hasTls: true,

  check() {
    const { error, stdout } = spawnSync('flashmq', ['--version'], { encoding: 'utf8' })
    const version = /FlashMQ Version (\S+)/i.exec(error === undefined ? stdout : '')?.[1]
    return version === undefined
      ? { missing: 'flashmq is not on PATH; see https://www.flashmq.org' }
      : { version }
  },

  async start({ core, directory, signal, certificate }) {
    const [port = 0, tlsPort = 0] = await freePorts(2)
    const file = join(directory, 'flashmq.conf')
    const listener = (...lines: string[]) => [
      'listen {',
      'protocol mqtt',
      'inet_protocol ip4',
      'inet4_bind_address 127.0.0.1',
      'tcp_nodelay true',
      ...lines,
      '}',
    ]
    const lines = [
      'thread_count 1',
      'allow_anonymous true',
      'log_level error',
      'max_qos_msg_pending_per_client 65535',
      'max_qos_bytes_pending_per_client 1000000000',
      ...(certificate === undefined
        ? []
        : listener(`port ${tlsPort}`, `fullchain ${certificate.certFile}`, `privkey ${certificate.keyFile}`)),
      ...listener(`port ${port}`),
    ]
    writeFileSync(file, `${lines.join('\n')}\n`)
    const broker = await launch({
      name: 'flashmq',
      command: 'flashmq',
      args: ['-c', file],
      core,
      port,
      signal,
    })
    return { ...broker, tlsPort }
  },
}
