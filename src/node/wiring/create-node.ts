/**
 * The composition root: with the rest of `wiring/`, it connects the cores to real adapters. It opens a node's resources in order, passes
 * them to `BrokerNode`, and closes them in reverse order, also when startup fails halfway.
 */
import { flushCompileCache } from 'node:module'
import { fenceEarlierIncarnations } from '../../../coordination/peer-leases/operator-fence.ts'
import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { createAdminServer, type AdminServer, type AdminServerOptions } from '../../admin/admin-server.ts'
import { Callers } from '../../admin/callers.ts'
import { givenSources } from '../../config/listener-rules.ts'
import { refuseUnknownKeys } from '../../config/parse-config.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { firstClientWorker, workerCount } from '../../config/worker-count.ts'
import { pause } from '../../../core/backoff.ts'
import { configError, systemErrorCode } from '../../../core/errors.ts'
import type { AccessPolicy } from '../../../core/ports/access-policy.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { findConfigured } from '../../../core/ports/membership.ts'
import { NodeBackup } from '../../backup/node-backup.ts'
import { listen } from '../../listeners/listen.ts'
import { parseProxyHeader } from '../../listeners/proxy-header.ts'
import { createLogger } from '../../observability/logger.ts'
import { keepingAlive } from '../../system/keep-alive.ts'
import { SystemRandom } from '../../system/system-random.ts'
import { CrashHistory } from '../crash-history.ts'
import { claimDataDir, crashFile, saveJoinedName, setDiscardsReplica } from '../data-dir.ts'
import { fileReloader, type ReloadFiles } from '../file-reload.ts'
import { STALLED_CLOSE_MS } from '../broker-node.ts'
import type { GrapevineNode } from '../grapevine-node.ts'
import { runningNode } from '../running-node.ts'
import { AdminCertificate } from './admin-certificate.ts'
import { adminTokenFile } from './admin-token-file.ts'
import { CertificateMonitor } from './certificate-monitor.ts'
import { CERTIFICATE_POLL_MS, CertificateWatcher } from './certificate-watcher.ts'
import { Closers } from './closers.ts'
import { followConfig } from './configured/follow-config.ts'
import { countFailedStart, withdrawRefusedStart } from './failed-start.ts'
import { EtcdMonitor } from './etcd-monitor.ts'
import { isFailedOver } from './joining-name.ts'
import { listenerOptions } from './listener-options.ts'
import { loadAdminJwtVerifier } from './admin-jwt.ts'
import { loadAccess } from './load-access.ts'
import { ModeDrift } from './mode-drift.ts'
import { NodeHooks } from './node-hooks.ts'
import { warnIfUnrestricted } from './auth-warnings.ts'
import { watchWarnings } from './node-warnings.ts'
import { openBroker, type OpenBroker } from './open-broker.ts'
import { managedEtcdStatus } from './open-coordination.ts'
import { openConfigReload } from './open-config-reload.ts'
import { openEtcd } from './open-etcd.ts'
import { openMembership, type NodeMembership } from './open-membership.ts'
import { openStorage, type NodeStorage } from './open-storage.ts'
import { PublishedSettings } from './published-settings.ts'
import { ReplacedTokens } from './replaced-tokens.ts'
import type { NodeComponents } from './node-components.ts'
import type { Startup } from './startup.ts'
import { openDirectory } from './open-directory.ts'
import { checkTlsEngine, TlsEngines } from './tls-engines.ts'
import { brokerClock } from './tune-process.ts'
import { UserStores } from './user-stores.ts'

/**
 * Starts a node. Resolves when it has joined its cluster and is listening; `whenReady` resolves when it serves clients. Rejects with a
 * `GrapevineError` for problems that an operator can fix, leaving nothing open.
 */
export function createNode(config: NodeConfig, components: NodeComponents = {}): Promise<GrapevineNode> {
  return keepingAlive(openNode(config, components))
}

async function openNode(config: NodeConfig, components: NodeComponents): Promise<GrapevineNode> {
  refuseUnknownKeys(config)
  if (components.worker === undefined && workerCount(config) > 1)
    throw configError(
      'node.workers: an embedded node is a single process; remove the setting, or use grapevine start',
    )
  const logger: Logger = (components.logger ?? createLogger(config.log)).child({ node: config.node.id })
  const ports = { clock: brokerClock(config.mqtt.coalesceInput), random: new SystemRandom(), logger }
  const closers = new Closers(logger)
  const failAfter =
    (updateNotice: typeof countFailedStart) =>
    async (error: unknown): Promise<never> => {
      if (components.coordinationStore === undefined) await updateNotice(config, ports, error)
      throw error
    }
  const [failEarly, refuse] = [failAfter(countFailedStart), failAfter(withdrawRefusedStart)]
  const hooks = await NodeHooks.load(config, ports, components).catch(failEarly).catch(refuse)
  hooks.stopWith(closers)
  const startup = { config, components, ports, closers, hooks }
  let storage: NodeStorage | undefined
  let membership: NodeMembership | undefined
  try {
    const stores = new UserStores(config, ports)
    const readAccess = (): Promise<AccessPolicy> => loadAccess(config, ports, hooks.access, stores)
    const access = await readAccess().catch(failEarly)
    const { jwt, http } = givenSources(config)
    // Unlike EMQX with `no_match = deny`, the node does not restrict a client whose token or login response has no ACL.
    if ((jwt ?? http) !== undefined && hooks.access.authorize === undefined)
      warnIfUnrestricted(config, logger)
    const published = PublishedSettings.open(startup)
    await Promise.resolve(config).then(checkTlsEngine).catch(failEarly)
    const certificate = await AdminCertificate.load(config, ports).catch(failEarly)
    // The cache outlives reloads, so that operators can still sign in while their identity provider is down.
    const adminKeyCache = {}
    const verifyJwt = await loadAdminJwtVerifier(config, ports, adminKeyCache).catch(failEarly)
    const { id, cluster, dataDir } = config.node
    await claimDataDir(dataDir, { cluster, node: id, coordination: config.coordination.store }).catch(
      failEarly,
    )
    const etcdConnection = await openEtcd(startup)
    storage = await openStorage(startup).catch(failEarly)
    const crashes = new CrashHistory(crashFile(dataDir), ports)
    await crashes.open()
    closers.add(() => crashes.close())
    membership = await openMembership(startup, storage, etcdConnection, crashes.loopLength)
    const etcd = await EtcdMonitor.open(startup, etcdConnection)
    const metrics = [...etcd.metrics, ...certificate.metrics, crashes.metric]
    const opened = await openBroker(startup, access, storage, membership, stores, metrics)
    const users = await openDirectory(startup, stores, opened)
    await hooks.attach(opened.broker, closers)
    hooks.listenTo(opened.events)
    const tlsEngines = await openListeners(startup, opened)
    const { broker, listeners, webhooks } = opened
    const modeDrift = new ModeDrift(config.routing.mode, broker.coordinator.mode, logger)
    const callers = new Callers(config.admin, users.tenants)
    callers.verifyJwt = verifyJwt
    const { coordinationStore } = membership.coordination
    const replaced = await ReplacedTokens.open(startup, coordinationStore, () => broker.coordinator.members)
    callers.replacedTokens = replaced
    const configFile = await openConfigReload(startup, broker, modeDrift, tokens => {
      replaced?.configure(tokens)
      callers.replace(tokens)
    })
    const expiry = new CertificateMonitor(startup, {
      listeners,
      admin: certificate,
      watchers: watchCertificates(startup, opened, certificate, tlsEngines),
      queues: broker.features.queues,
    })
    const adminJwtKeys = {
      async reload() {
        const reloaded = await loadAdminJwtVerifier(config, ports, adminKeyCache)
        return () => callers.replaceJwtKeys(reloaded)
      },
    }
    const reload = fileReloader({
      configFile,
      loadAccess: readAccess,
      certificates: [adminJwtKeys, webhooks, ...listeners, certificate, expiry],
      tlsEngines,
      etcd,
      broker,
      onReloaded: () => published?.onReloaded(configFile?.last),
      logger,
    })
    const { isTrial } = membership
    const nodeWarnings = await watchWarnings(startup, broker, etcd, expiry, modeDrift, crashes, isTrial)
    const follower = followConfig(startup, broker, () => admin.ask)
    const warnings = () => [...nodeWarnings(), ...follower.warnings()]
    const tlsListeners = () => tlsEngines.status()
    const adminParts = { reload, callers, users, warnings, tlsListeners, certificate }
    const admin = await openAdmin(startup, storage, membership, opened, adminParts)
    const node = await joinCluster(startup, membership, opened, reload, crashes, admin.url)
    published?.start(settings => broker.coordinator.presence.describe({ settings }), configFile?.last)
    return node
  } catch (error) {
    const mustRetry = membership !== undefined && (await isCausedByFailover(error, config, membership))
    await closers.closeAll()
    if (storage?.integrity.shouldRestart === true) return openNode(config, components)
    if (!mustRetry) return refuse(error)
    logger.warn('a failover of this node began during startup; starting again', {
      event: 'failover.during-start',
    })
    return openNode(config, components)
  }
}

async function openListeners(
  { config, components, ports: { clock, logger }, closers }: Startup,
  { broker, listeners, admission }: OpenBroker,
): Promise<TlsEngines> {
  const ports = { clock, logger, admission, ended: broker.mqtt.ended, handed: components.worker?.sockets }
  const workers = components.worker?.workers.slice(firstClientWorker(config)) ?? [config.node.id]
  const tlsEngines = new TlsEngines(workers[0] === config.node.id ? logger : undefined, workers.length)
  for (const options of listenerOptions(config)) {
    const listener = await tlsEngines.open(options, selected =>
      listen(selected, ports, stream => {
        broker.accept(stream, options.name)
        if (options.protocol === 'mqtts') tlsEngines.onAccepted()
      }),
    )
    closers.add(() => listener.close())
    listeners.push(listener)
  }
  return tlsEngines
}

/** Each server reloads separately, so that an invalid file does not hold back the renewal of another certificate. */
function watchCertificates(
  { ports: { clock, logger }, closers }: Startup,
  { broker, listeners }: OpenBroker,
  admin: AdminCertificate,
  tlsEngines: TlsEngines,
): CertificateWatcher[] {
  const servers = [...listeners, admin].filter(({ tls }) => tls !== undefined)
  return servers.map(server => {
    const watcher = new CertificateWatcher(server, logger, ({ clientCaFile }) => {
      tlsEngines.logChanges()
      if (clientCaFile !== undefined) broker.mqtt.sessions.reauthorize()
    })
    const timer = clock.repeat(CERTIFICATE_POLL_MS, () => void watcher.poll())
    closers.add(() => timer.cancel())
    return watcher
  })
}

/** Opens the admin server and its backup service. */
async function openAdmin(
  startup: Startup,
  { disk, integrity: { scrubber } }: NodeStorage,
  { coordination: { coordinationStore }, identity: { nodeId, configuredId } }: NodeMembership,
  { broker, directory }: OpenBroker,
  parts: Pick<
    AdminServerOptions,
    'reload' | 'callers' | 'users' | 'warnings' | 'tlsListeners' | 'certificate'
  >,
): Promise<AdminServer> {
  const { config, components, ports, closers, hooks } = startup
  const { worker, siblings } = components
  const { clock, logger } = ports
  const backup = new NodeBackup({ config, member: nodeId, disk, scrubber, coordinationStore, clock, logger })
  closers.add(() => backup.close())
  if (worker !== undefined && siblings !== undefined)
    await backup.joinWorkers(worker.workers, configuredId ?? nodeId, siblings.directory)
  const admin = await createAdminServer({
    ...config.admin,
    ...parts,
    tokenFile: adminTokenFile(config, hooks.access),
    recovery: {
      backup: pauseMs => backup.take(pauseMs),
      fence: () => fenceEarlierIncarnations(coordinationStore, coordinationKeys(config.node.cluster)),
    },
    etcdStatus: () => managedEtcdStatus(config, ports),
    ...broker.features,
    source: broker,
    control: broker.control,
    rebalancing: broker.control.rebalancing,
    routing: broker.parts.inspector,
    tracing: broker.parts.tracer,
    topics: broker.parts.topics,
    messages: broker.messages,
    history: broker.parts.history,
    lossRecords: broker.features.losses.ledger,
    others: directory.requests.admin,
    members: () => broker.coordinator.members,
    logger,
    parseProxyHeader,
    workers: worker?.workers,
    memberIdOf: name => findConfigured(broker.coordinator.members, name)?.nodeId ?? name,
  })
  closers.add(() => admin.close())
  return admin
}

async function joinCluster(
  { config, ports: { clock, logger }, closers }: Startup,
  { identity }: NodeMembership,
  { broker, mesh, replication, events, messaging, listeners }: OpenBroker,
  reload: ReloadFiles,
  crashes: CrashHistory,
  adminUrl: string,
): Promise<GrapevineNode> {
  const { id: nodeId, dataDir } = config.node
  const mqttAddress = listeners[0]?.address ?? ''
  const urls = listeners.map(({ url }) => url)
  // Node.js otherwise saves its compile cache only at exit, which a killed process never reaches. The first save blocks the event loop,
  // for longer than a lease if CPU time is scarce, so it precedes the registration.
  flushCompileCache()
  await broker.start({ mqttAddress, adminUrl })
  if (identity.isRenamed) await saveJoinedName(dataDir, nodeId, identity.nodeId)
  await setDiscardsReplica(dataDir, false)
  replication?.begin(broker.coordinator)
  logger.info('node joined', {
    event: 'node.started',
    listeners: urls,
    admin: adminUrl,
    mesh: mesh.transport.self.addresses,
  })
  events.start()
  const addresses = { nodeId, mqttAddress, listeners: urls, adminUrl }
  return runningNode(broker, { reload, messaging, events }, addresses, fault => {
    if (fault !== undefined) crashes.markFailed()
    const isStalled = fault !== undefined && broker.diskWatchdog.stall !== undefined
    return keepingAlive(closers.closeAll(isStalled ? () => pause(clock, STALLED_CLOSE_MS) : undefined))
  })
}

/** True if startup failed because the chosen member id was failed over, as when this node's replica is promoted during startup. */
async function isCausedByFailover(
  error: unknown,
  { node }: NodeConfig,
  { coordination, identity }: NodeMembership,
): Promise<boolean> {
  if (systemErrorCode(error) !== 'NODE_ID_TAKEN') return false
  const member = { name: identity.nodeId, ownDirId: identity.dataDirId }
  return isFailedOver(coordination.coordinationStore, node.cluster, member).catch(() => false)
}
