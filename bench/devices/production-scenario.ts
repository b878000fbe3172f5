import { writeAccess } from '../scenarios/access-scenarios.ts'
import type { DeviceSpec } from './device-spec.ts'
import { createCertificate } from '../peers/certificate.ts'
import { deviceMetrics } from './device-scenarios.ts'
import { deviceMeasurement } from './measure-devices.ts'
import type { Scenario } from '../scenarios/scenario.ts'
import { untilInSync, startCluster } from '../mesh/linked-nodes.ts'

const spec: DeviceSpec = {
  shape: 'pairs',
  devices: 1000,
  qos: 1,
  topicsPerDevice: 100,
  ratePerSecond: 500,
  reconnectsPerSecond: 5,
}
const users = 100
/** Password hash iterations: few, to keep the setup short. `login-storm` measures password checks. */
const iterations = 101

/** Device traffic with the features of a production cluster. A long run is a soak test. */
export const productionScenario: Scenario = {
  id: 'devices-production',
  title: 'Devices on a secured, replicated cluster, QoS 1',
  group: 'devices-tls',
  description:
    `three nodes with TLS, passwords, an ACL and replication; ${spec.devices} devices with ${spec.topicsPerDevice} topics each, to ` +
    `persistent subscribers at other nodes; 256 B; ${spec.ratePerSecond} per second while ${spec.reconnectsPerSecond} sessions per ` +
    'second migrate, then saturation',
  metrics: [
    ...deviceMetrics,
    { key: 'reconnects', title: 'reconnects', unit: '' },
    { key: 'halfwayMib', title: 'RSS halfway', unit: 'MiB' },
    { key: 'endMib', title: 'at the end', unit: 'MiB' },
  ],
  against: 'etcd',
  contestant: 'three nodes',
  needs: { tls: true },
  openFiles: 2 * spec.devices + 500,
  async measure(context) {
    const { directory, load, timing } = context
    const certificate = createCertificate(directory)
    const auth = await writeAccess(directory, users, iterations, ['pattern readwrite bench/%u/#'])
    const configuration = { auth, sessions: { drainTimeoutMs: 0 } }
    const all = await startCluster(context, ['broker', 'broker', 'load'], configuration, { certificate })
    for (const { adminUrl } of all) await untilInSync(adminUrl)
    const nodes = all.map(({ tlsPort = 0, pid }) => ({ port: tlsPort, pid }))
    const target = { ...context.target, nodes, users, certFile: certificate.certFile }
    return deviceMeasurement(spec, await load.call('devices', spec, target, timing))
  },
}
