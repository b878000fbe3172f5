import type { DevicePhase, DeviceSpec } from '../../bench/devices/device-spec.ts'
import { startLoad } from '../../bench/load-generator.ts'
import { startSettledCluster, withoutDrain } from '../../bench/mesh/linked-nodes.ts'
import { createCertificate } from '../../bench/peers/certificate.ts'
import type { StartedNode } from '../../bench/peers/grapevine.ts'
import { sized, type Lab } from './lab.ts'
import { withEtcd } from './store-readings.ts'

export const DEVICE_NODES = 3
/** Messages per second in the whole cluster, which two cores sustain in every variant. */
export const DEVICE_RATE = 2100
const DEVICES = 999

/** CPU µs per message on all nodes together. */
export interface MessageCost {
  readonly fixedRate: number
  readonly saturated: number
}

export interface DeviceCluster {
  readonly nodes: readonly StartedNode[]
  readonly etcdPid: number
  readonly certFile: string
  /** Sends from each device to a subscriber on another node, by default at QoS 0. */
  readonly costOf: (spec: Partial<DeviceSpec>, transport?: 'tls') => Promise<MessageCost>
}

/** Runs `use` with three unpinned nodes that have a TLS port and otherwise the default settings. */
export async function withDeviceCluster<T>(
  lab: Lab,
  use: (cluster: DeviceCluster) => Promise<T>,
): Promise<T> {
  const { windowMs } = lab
  const timing = { warmupMs: 2 * windowMs, measureMs: 3 * windowMs }
  const base = {
    shape: 'pairs',
    devices: sized(lab, DEVICES),
    qos: 0,
    topicsPerDevice: 1,
    ratePerSecond: DEVICE_RATE,
  } as const
  return await withEtcd(lab, async (broker, pinned) => {
    const scope = { ...pinned, broker, cores: null }
    const load = startLoad(scope)
    const certificate = createCertificate(scope.directory)
    const { certFile } = certificate
    const nodes = await startSettledCluster(scope, DEVICE_NODES, withoutDrain, { certificate })
    const costOf: DeviceCluster['costOf'] = async (spec, tls) => {
      const ends = nodes.map(({ port, tlsPort = 0, pid }) => ({ port: tls ? tlsPort : port, pid }))
      const target = { version: 4, port: 0, pid: 0, nodes: ends, certFile: tls && certFile } as const
      const { fixed, saturated } = await load.call('devices', { ...base, ...spec }, target, timing)
      return {
        fixedRate: (perMessage(fixed[0]) + perMessage(fixed[1])) / 2,
        saturated: perMessage(saturated),
      }
    }
    return use({ nodes, etcdPid: broker.pid, certFile, costOf })
  })
}

function perMessage({ brokerCores, deliveredPerSecond }: DevicePhase): number {
  return (1e6 * brokerCores) / deliveredPerSecond
}
