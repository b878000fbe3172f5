import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hashPassword } from '../../src/auth/password-hash.ts'
import type { DeviceSpec } from './device-spec.ts'
import { createCertificate } from '../peers/certificate.ts'
import { deviceMeasurement, deviceMetrics } from './device-scenarios.ts'
import type { Scenario } from '../scenarios/scenario.ts'
import { withTwoNodes } from '../mesh/linked-nodes.ts'
import { untilInSync } from '../mesh/replication-scenarios.ts'

const spec: DeviceSpec = {
  ...{ shape: 'pairs', devices: 1000, qos: 1, topicsPerDevice: 100 },
  ...{ ratePerSecond: 500, reconnectsPerSecond: 5 },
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
    const directory = await mkdtemp(join(tmpdir(), 'grapevine-bench-production-'))
    try {
      const certificate = createCertificate(directory)
      const configuration = { auth: await writeAccess(directory), sessions: { copies: 2, drainTimeoutMs: 0 } }
      const options = { configuration, certificate, secondOn: 'broker', hasThird: true } as const
      return await withTwoNodes(context, options, async (_pair, all) => {
        for (const { adminUrl } of all) await untilInSync(adminUrl)
        const nodes = all.map(({ tlsPort = 0, pid }) => ({ port: tlsPort, pid }))
        const target = { ...context.target, nodes, users, certFile: certificate.certFile }
        const { load, timing } = context
        return deviceMeasurement(spec, await load.request({ kind: 'devices', spec, target, timing }))
      })
    } finally {
      await rm(directory, { recursive: true, force: true })
    }
  },
}

/** Writes a password file, and an ACL that confines each user to its own topics. */
async function writeAccess(directory: string): Promise<{ passwordFile: string; aclFile: string }> {
  const [passwordFile, aclFile] = [join(directory, 'users'), join(directory, 'acl')]
  const names = Array.from({ length: users }, (_, index) => `bench-${index}`)
  const lines = await Promise.all(
    names.map(async name => `${name}:${await hashPassword(name, iterations)}\n`),
  )
  await writeFile(passwordFile, lines.join(''))
  await writeFile(aclFile, 'pattern readwrite bench/%u/#\n')
  return { passwordFile, aclFile }
}
