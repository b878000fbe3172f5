import { coordinationKeys } from '../../../coordination/records/keys.ts'
import { StoreGuard } from '../../../coordination/store/store-guard.ts'
import { StoreSize } from '../../../coordination/store/store-size.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import type { LeaseStandby } from '../../../core/ports/lease-standby.ts'
import type { Store } from '../../../core/ports/storage/store.ts'
import type { Closers } from './closers.ts'
import { openNodeCoordination } from './node-coordination.ts'
import type { SharedCoordination } from './shared-coordination.ts'
import type { ManagedEtcdStatus } from '../../schemas/admin/cluster.ts'

export type OpenedCoordination = SharedCoordination & {
  readonly leaseStandby?: LeaseStandby
  /** See `EtcdCoordinationStore.findFailingEndpoints`. */
  readonly findFailingEndpoints?: () => Promise<readonly string[]>
}

/** How often the certificates are read for the lease renewal thread, which connects while the event loop cannot read them. */
const REFRESH_INTERVAL_MS = 10_000

/** Opens the configured coordination store. An embedded one keeps its data in `store`, unless workers have ever shared it. */
export function openCoordination(
  config: NodeConfig,
  store: Store,
  ports: BasePorts,
): Promise<OpenedCoordination> {
  return config.coordination.store === 'embedded'
    ? openNodeCoordination(config.node.dataDir, store, ports, config.storage)
    : connectEtcd(config, ports)
}

/** Connects to etcd. The client is imported on demand, because it loads all of gRPC. */
export async function connectEtcd(
  { node: { cluster }, coordination: { etcd } }: NodeConfig,
  ports: BasePorts,
): Promise<OpenedCoordination> {
  const { EtcdCoordinationStore } = await import('../../../coordination/etcd/etcd-coordination-store.ts')
  const { followEtcdAccess } = await import('../../../coordination/etcd/etcd-access.ts')
  const access = await followEtcdAccess(etcd, etcd.endpoints)
  const coordinationStore = await EtcdCoordinationStore.connect({
    ...etcd,
    isManaged: etcd.managed.voters.length > 0,
    access,
    probeKey: coordinationKeys(cluster).epoch,
    ...ports,
  })
  const refreshing = access.tls && ports.clock.repeat(REFRESH_INTERVAL_MS, () => void access.refresh?.())
  return {
    coordinationStore,
    leaseStandby: coordinationStore.leaseStandby,
    findFailingEndpoints: () => coordinationStore.findFailingEndpoints(),
    close: () => {
      refreshing?.cancel()
      return coordinationStore.close()
    },
  }
}

/** Wraps the coordination store in a `StoreGuard` for a broker, and tracks the store's size and its refusals. */
export function guardCoordination(
  store: CoordinationStore,
  cluster: string,
  ports: BasePorts,
  closers: Closers,
): { coordinationStore: StoreGuard; storeSize: StoreSize; storeRefusal: StoreGuard['refusal'] } {
  const guard = new StoreGuard(store, ports, coordinationKeys(cluster).sessions)
  const storeSize = new StoreSize(guard, ports)
  closers.add(() => storeSize.close())
  closers.add(() => guard.refusal.close())
  storeSize.start()
  return { coordinationStore: guard, storeSize, storeRefusal: guard.refusal }
}

/** Asks the voters for their state. Only a node with a managed etcd loads that code. */
export async function managedEtcdStatus(
  config: NodeConfig,
  { clock }: BasePorts,
): Promise<ManagedEtcdStatus> {
  if (config.coordination.etcd.managed.voters.length === 0) return { members: [], warnings: [] }
  const { readEtcdStatus } = await import('../../managed-etcd/operator-commands.ts')
  return readEtcdStatus(config, clock)
}
