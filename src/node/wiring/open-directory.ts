import { ClusterDirectory } from '../../../coordination/directory/cluster-directory.ts'
import { CoordinationKeys } from '../../../coordination/records/keys.ts'
import { GrapevineError } from '../../../core/errors.ts'
import type { NodeId } from '../../../core/ids.ts'
import type { UserControl } from '../../../core/ports/operator/users.ts'
import { peerFeatures } from '../../../core/ports/peer-transport.ts'
import { RoleEditor, UserEditor } from '../../auth/directory/record-editors.ts'
import type { OpenBroker } from './open-broker.ts'
import type { NodeMembership } from './open-membership.ts'
import type { Startup } from './startup.ts'
import type { UserStores } from './user-stores.ts'
import { TenantEditor } from '../../auth/tenants/tenant-editor.ts'
import { ClusterCensus } from '../tenants/cluster-census.ts'

/** Reads the directory and keeps following it. Call it before the broker starts, because restored sessions need their users' rights. */
export async function openDirectory(
  { config, ports, closers }: Startup,
  stores: UserStores,
  { coordination: { coordinationStore: store } }: NodeMembership,
  { broker, mesh }: OpenBroker,
): Promise<UserControl> {
  const { coordinator } = broker
  const outdated = new Set<NodeId>()
  mesh.transport.addPeerListener({
    onPeerUp: ({ nodeId }, features) => {
      if ((features & peerFeatures.directory) === 0) outdated.add(nodeId)
    },
    onPeerDown: ({ nodeId }) => outdated.delete(nodeId),
  })
  const keys = new CoordinationKeys(config.node.cluster)
  const directory = new ClusterDirectory(
    { ...ports, store, keys, epoch: coordinator.epoch, outdated },
    stores.cache,
  )
  closers.add(() => directory.follower.close())
  await directory.follower.start()
  const { rows, tenants } = stores
  if (tenants.active.size > 0 && !config.auth.directory)
    throw new GrapevineError(
      'CONFIG_INVALID',
      'the cluster has tenants, which this node would not isolate; set auth.directory and auth.tenants',
    )
  rows?.start()
  closers.add(() => rows?.close())
  const census = new ClusterCensus({ ...ports, broker, directory, tenants })
  closers.add(() => census.stop())
  return {
    directory,
    isEnabled: config.auth.directory,
    users: new UserEditor(directory),
    roles: new RoleEditor(directory),
    tenants: {
      editor: new TenantEditor(directory, tenants),
      census,
      isEnforced: () => tenants.isEnforced,
      findToken: text => tenants.findToken(text),
    },
    refresh: rows && (name => rows.refresh(name)),
    memberIds: () =>
      coordinator.members.filter(({ standIn }) => standIn === undefined).map(({ nodeId }) => nodeId),
  }
}
