/**
 * The load of `worker-index`: a cluster member that stands for all other workers. Its arguments are a data directory, etcd's URL and the
 * number of topics. It is a complete broker, except that `IndexLoad` takes over its "retained" channel.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { parseConfig } from '../../src/config/parse-config.ts'
import { claimDataDir } from '../../src/node/data-dir.ts'
import { Closers } from '../../src/node/wiring/closers.ts'
import { loadAccess } from '../../src/node/wiring/load-access.ts'
import { NodeHooks } from '../../src/node/wiring/node-hooks.ts'
import { openBroker, type OpenBroker } from '../../src/node/wiring/open-broker.ts'
import { openEtcd } from '../../src/node/wiring/open-etcd.ts'
import { openMembership } from '../../src/node/wiring/open-membership.ts'
import { openStorage } from '../../src/node/wiring/open-storage.ts'
import { brokerClock } from '../../src/node/wiring/tune-process.ts'
import { UserStores } from '../../src/node/wiring/user-stores.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { helperLogger as logger, serve } from '../helper-process.ts'
import { IndexLoad, indexConfiguration } from './index-load.ts'

/** Time for the other member to learn that this one is a reader. */
const ROLE_SETTLE_MS = 2000

const [dataDir = '', etcd = '', topics = ''] = process.argv.slice(2)

/** Runs the phases of `createNode` that build the broker, because a `GrapevineNode` hides its transport. */
async function startMember(): Promise<OpenBroker> {
  const config = parseConfig({
    ...indexConfiguration(Number(topics)),
    coordination: { store: 'etcd', etcd: { endpoints: [etcd] } },
    node: { id: 'load', cluster: 'bench', dataDir },
    mesh: { host: '127.0.0.1', port: 0 },
    auth: { anonymous: true },
  })
  const ports = { clock: brokerClock(false), random: new SystemRandom(), logger }
  const hooks = await NodeHooks.load(config, ports, {})
  const startup = { config, components: {}, ports, closers: new Closers(logger), hooks }
  const users = new UserStores(config, ports)
  const access = await loadAccess(config, ports, hooks.access, users)
  await claimDataDir(dataDir, { cluster: 'bench', node: 'load', coordination: 'etcd' })
  const storage = await openStorage(startup)
  const membership = await openMembership(startup, storage, await openEtcd(startup))
  const opened = await openBroker(startup, access, storage, membership, users, [])
  await opened.broker.start({ mqttAddress: '', adminUrl: '' })
  await opened.broker.features.configuredQueues.ready
  // A reader takes no part in anti-entropy, so this member need not store what it sends.
  opened.broker.coordinator.presence.describe({ retainedRole: 'reader' })
  await sleep(ROLE_SETTLE_MS)
  return opened
}

process.on('disconnect', () => process.exit(0)) // also while the member starts
const load = new IndexLoad(await startMember(), Number(topics))
const api = {
  fill: (end: number) => load.fill(end),
  storm: (perSecond: number | null, durationMs: number) => load.storm(perSecond ?? Infinity, durationMs),
}
export type IndexLoadApi = typeof api
serve(api)
