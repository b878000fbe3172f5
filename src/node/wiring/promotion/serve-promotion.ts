/** The child side of `PromotionProcesses`. */
import { writeFile } from 'node:fs/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
// Preloads the etcd client while the child is idle, so that loading it does not delay the failover.
import '../../../../coordination/etcd/etcd-coordination-store.ts'
import { coordinationKeys } from '../../../../coordination/records/keys.ts'
import { postponesFailover } from '../../../../coordination/replication/restart-notice.ts'
import { HookRules, type AccessHooks } from '../../../auth/access-hooks.ts'
import { loadAcl, type AclSettings } from '../../../auth/load-acl.ts'
import { errorMessage, GrapevineError } from '../../../../core/errors.ts'
import type { Incarnation } from '../../../../core/ids.ts'
import type { AccessRules } from '../../../../core/ports/access-policy.ts'
import type { Logger } from '../../../../core/ports/logger.ts'
import { nursery } from '../../../listeners/nursery.ts'
import { systemPorts } from '../../../system/system-ports.ts'
import { SystemResources } from '../../../system/system-resources.ts'
import { LoadShedder } from '../../load-shedder.ts'
import { ResourceMonitor } from '../../resource-monitor.ts'
import { Closers } from '../closers.ts'
import { NodeHooks } from '../node-hooks.ts'
import { connectEtcd, guardCoordination } from '../open-coordination.ts'
import { PromotedBroker } from './promoted-broker.ts'
import type { FromPromotionProcess, PromoteMessage } from './promotion-processes.ts'
import { ReplicaPreload } from './replica-preload.ts'
import { UserStores } from '../user-stores.ts'
import { DamageReport } from '../../../../core/damage-report.ts'

const PROGRESS_INTERVAL_MS = 250

/** The child's link to the replica host. */
interface HostChannel {
  /** Resolves when the message has been written. Never rejects. */
  send(message: FromPromotionProcess): Promise<void>
  readonly childPid: number
  readonly promotion: Promise<PromoteMessage>
  /** Resolves with the next `suspect` message that no earlier call has returned. */
  nextSuspicion(): Promise<PromoteMessage>
  readonly stopRequest: Promise<unknown>
}

/** Runs a promoted replica until it is empty, fails, or is asked to stop, and reports the result to the host. Never rejects. */
export async function servePromotion(
  order: PromoteMessage,
  logger: Logger,
  host: HostChannel,
): Promise<void> {
  // If the machine runs out of memory, Linux should kill this process and not the host.
  await writeFile('/proc/self/oom_score_adj', '1000').catch(() => undefined)
  const result = await promote(order, logger, host).then(
    (incarnation): FromPromotionProcess => ({ type: 'drained', incarnation }),
    (error: unknown): FromPromotionProcess => ({
      type: 'failed',
      code: error instanceof GrapevineError ? error.code : undefined,
      message: errorMessage(error),
    }),
  )
  await host.send(result)
}

/**
 * Preloads a suspected node's replica if possible, and otherwise tries again at the next suspicion, as when a node fails soon after a
 * restart. Without a preload, or if it turns out stale, loads the replica after its promotion.
 */
async function promote(first: PromoteMessage, logger: Logger, host: HostChannel): Promise<Incarnation> {
  const attempt = (order: PromoteMessage, preload?: ReplicaPreload): Promise<Incarnation> => {
    const closers = new Closers(logger)
    return run(order, logger, host, closers, preload).finally(() => closers.closeAll())
  }
  const stopped = host.stopRequest.then(() => undefined)
  const nextOrder = async (): Promise<PromoteMessage> => {
    const order = await Promise.race([stopped, host.promotion, host.nextSuspicion()])
    if (order === undefined) throw new Error('the replica host is stopping')
    return order
  }
  for (let order = first; ; order = await nextOrder()) {
    if (order.type === 'promote') return attempt(order)
    // A promotion may have been ordered while this process loaded its modules.
    if (!(await Promise.race([host.promotion.then(() => false), nextTurn(mayPreload(order))]))) continue
    const preload = new ReplicaPreload(
      host.promotion.then(({ replica }) => replica),
      host.childPid,
    )
    try {
      return await attempt(order, preload)
    } catch (error) {
      if (preload.isUsed) throw error
      logger.info('not using preloaded sessions; a failover loads them after the promotion', {
        event: 'failover.preload-skipped',
        standsInFor: order.replica.nodeId,
        reason: errorMessage(error),
      })
    }
  }
}

/** With two replicas, the promoted one must open its change log before its first write, which a clone cannot do. */
function mayPreload({ config, replica }: PromoteMessage): boolean {
  return replica.line !== undefined && config.sessions.replicationFactor <= 2
}

async function run(
  { config, options, reservedPorts, replica, clockOriginMs, heapShare }: PromoteMessage,
  logger: Logger,
  host: HostChannel,
  closers: Closers,
  preload?: ReplicaPreload,
): Promise<Incarnation> {
  const ports = systemPorts(logger)
  const { clock } = ports
  const resources = new SystemResources(config.node.dataDir, heapShare)
  const room = new ResourceMonitor(
    { resources, clock, logger: logger.child({ standsInFor: replica.nodeId }) },
    config.storage.freeBytesMin,
  )
  await room.start()
  closers.add(() => room.stop())
  const shedding = new LoadShedder(clock)
  closers.add(() => shedding.stop())
  const etcd = await connectEtcd(config, ports)
  closers.add(() => etcd.close())
  const coordination = guardCoordination(etcd.coordinationStore, options.cluster, ports, closers)
  if (preload !== undefined) {
    const noticeKey = coordinationKeys(options.cluster).restarting(replica.nodeId)
    if (postponesFailover((await etcd.coordinationStore.get(noticeKey)).entry))
      throw new Error('the node is restarting')
    logger.info('preloading the sessions of an unreachable node', {
      event: 'failover.preloading',
      standsInFor: replica.nodeId,
    })
  }
  // Monotonic clocks differ between processes, so the time of the last heartbeat is converted through the wall clock.
  const offsetMs = clockOriginMs - (clock.wallNow() - clock.now())
  const line = replica.line && { ...replica.line, heardMs: replica.line.heardMs + offsetMs }
  const stores = new UserStores(config, ports)
  closers.add(() => stores.rows?.close())
  const users = stores.isEnabled ? stores : undefined
  const hooks = await NodeHooks.loadForFailover(config, ports)
  hooks.stopWith(closers)
  const rules = await loadRules(config.auth, hooks.access, stores, logger)
  const damage = new DamageReport(finding => void host.send({ type: 'damage', finding }))
  const broker = new PromotedBroker(
    { config, options, reservedPorts },
    { ...replica, line },
    { ...ports, ...coordination, room, damage, shedding, hooks, users, accessRules: () => rules },
    preload,
  )
  const progress = clock.repeat(PROGRESS_INTERVAL_MS, () => {
    void host.send({ type: 'progress', sessionCount: broker.sessionCount })
  })
  closers.add(() => progress.cancel())
  void host.stopRequest.then(() => broker.stop())
  nursery()
  return broker.ended
}

/** An invalid ACL file must not prevent a failover. A promoted replica serves no client, so nothing is delivered unchecked. */
async function loadRules(
  auth: AclSettings,
  { authorize }: AccessHooks,
  stores: UserStores,
  logger: Logger,
): Promise<AccessRules | undefined> {
  try {
    const hooked = authorize === undefined ? [] : [new HookRules(authorize, logger)]
    const acl = await loadAcl(auth, logger)
    return stores.rulesWith(acl === undefined ? hooked : [...hooked, acl])
  } catch (error) {
    logger.warn(
      'cannot read auth.aclFile; the failover continues, and the ACL applies to each session once it has migrated',
      { event: 'failover.acl-unreadable', error: errorMessage(error) },
    )
    return undefined
  }
}
