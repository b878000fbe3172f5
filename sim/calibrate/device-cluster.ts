import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { DevicePhase, DeviceSpec } from '../../bench/devices/device-spec.ts'
import { LoadGenerator } from '../../bench/load-generator.ts'
import { withTwoNodes } from '../../bench/mesh/linked-nodes.ts'
import { untilInSync } from '../../bench/mesh/replication-scenarios.ts'
import { createCertificate } from '../../bench/peers/certificate.ts'
import type { StartedNode } from '../../bench/peers/grapevine.ts'
import { sized, type Lab } from './lab.ts'
import { withEtcd } from './store-readings.ts'
import { waitForCensus } from './wait-for-census.ts'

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
  readonly certFile: string
  /** Sends from each device to a subscriber on another node, by default at QoS 0. */
  readonly costOf: (spec: Partial<DeviceSpec>, transport?: 'tls') => Promise<MessageCost>
}

/** Runs `use` with three unpinned nodes that have a TLS port and otherwise the default settings. */
export async function withDeviceCluster<T>(
  lab: Lab,
  use: (cluster: DeviceCluster) => Promise<T>,
): Promise<T> {
  const { signal, windowMs } = lab
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-calibrate-'))
  const load = new LoadGenerator(null, signal)
  const timing = { warmupMs: 2 * windowMs, measureMs: 3 * windowMs }
  const base = {
    shape: 'pairs',
    devices: sized(lab, DEVICES),
    qos: 0,
    topicsPerDevice: 1,
    ratePerSecond: DEVICE_RATE,
  } as const
  const costOn = async (
    nodes: readonly StartedNode[],
    spec: Partial<DeviceSpec>,
    certFile: string | undefined,
  ): Promise<MessageCost> => {
    const ends = nodes.map(({ port, tlsPort = 0, pid }) => ({ port: certFile ? tlsPort : port, pid }))
    const target = { version: 4, port: 0, pid: 0, nodes: ends, certFile } as const
    const { fixed, saturated } = await load.request({
      kind: 'devices',
      spec: { ...base, ...spec },
      target,
      timing,
    })
    return { fixedRate: (perMessage(fixed[0]) + perMessage(fixed[1])) / 2, saturated: perMessage(saturated) }
  }
  try {
    const certificate = createCertificate(directory)
    const { certFile } = certificate
    const options = {
      configuration: { sessions: { drainTimeoutMs: 0 } },
      certificate,
      secondOn: 'broker',
      hasThird: true,
    } as const
    return await withEtcd(lab, broker =>
      withTwoNodes({ broker, cores: null, signal }, options, async (_pair, nodes) => {
        for (const { adminUrl } of nodes) await untilInSync(adminUrl)
        await waitForCensus(
          lab,
          nodes.map(({ adminUrl }) => adminUrl),
        )
        return use({
          nodes,
          certFile,
          costOf: (spec, transport) => costOn(nodes, spec, transport && certFile),
        })
      }),
    )
  } finally {
    await load.stop()
    await rm(directory, { recursive: true, force: true })
  }
}

function perMessage({ brokerCores, deliveredPerSecond }: DevicePhase): number {
  return (1e6 * brokerCores) / deliveredPerSecond
}
