import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import type { BrokerPeer } from './broker-peer.ts'
import { freePorts } from './free-ports.ts'
import { launch, respondsOk } from './launch.ts'

/** A single etcd member on free loopback ports, wrapped as a `BrokerPeer` so that the bench can start and stop it. */
export const etcd: BrokerPeer = {
  name: 'etcd',
  settings: 'one member, default settings: every write is fsynced before it is acknowledged',

  check() {
    const { status, stdout } = spawnSync('etcd', ['--version'], { encoding: 'utf8', env: etcdEnvironment() })
    const [, version] = /etcd Version: (\S+)/.exec(stdout ?? '') ?? []
    if (status === 0 && version !== undefined) return { version }
    return { missing: 'etcd; on Debian or Ubuntu: apt-get install etcd-server' }
  },

  async start({ core, directory, signal }) {
    const [port = 0, peerPort = 0] = await freePorts(2)
    const url = `http://127.0.0.1:${port}`
    const peerUrl = `http://127.0.0.1:${peerPort}`
    const args = [
      ['--name', 'bench'],
      ['--data-dir', join(directory, 'etcd')],
      ['--listen-client-urls', url],
      ['--advertise-client-urls', url],
      ['--listen-peer-urls', peerUrl],
      ['--initial-advertise-peer-urls', peerUrl],
      ['--initial-cluster', `bench=${peerUrl}`],
      ['--snapshot-count', '10000'], // as for managed etcd
      ['--enable-pprof'], // lets `sim calibrate` size the heap
      ['--log-level', 'error'],
    ].flat()
    const isReady = (): Promise<boolean> => respondsOk(`${url}/health`)
    return await launch({
      name: 'etcd',
      command: 'etcd',
      args,
      env: etcdEnvironment(),
      core,
      port,
      signal,
      isReady,
    })
  },
}

function etcdEnvironment(): NodeJS.ProcessEnv {
  return { ...process.env, ETCD_UNSUPPORTED_ARCH: process.arch }
}
