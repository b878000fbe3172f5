import type { RecordEditor, Written } from '../../core/ports/operator/record-editor.ts'
import type { MemberSequence } from '../../core/ports/operator/users.ts'
import type { TenantQuotas } from '../../core/ports/tenants.ts'
import { RoleEditor, UserEditor } from '../../src/auth/directory/record-editors.ts'
import type { DirectoryTenants } from '../../src/auth/tenants/directory-tenants.ts'
import { TenantEditor } from '../../src/auth/tenants/tenant-editor.ts'
import type { SimNode } from './sim-node.ts'

export type DirectoryEdit = (editors: {
  readonly users: UserEditor
  readonly roles: RoleEditor
  readonly tenants: RecordEditor<TenantQuotas>
}) => Promise<Written>

/** Changes the directory through a node, as the admin API does, and returns the members' responses. Never settles if the node crashes. */
export async function editDirectory(
  { broker, nodeId }: SimNode,
  edit: DirectoryEdit,
): Promise<MemberSequence[]> {
  if (broker?.features.directory === undefined) throw new Error(`${nodeId} is down or has no directory`)
  const { records } = broker.features.directory
  const { head } = await edit({
    users: new UserEditor(records),
    roles: new RoleEditor(records),
    tenants: new TenantEditor(records, broker.mqtt.access.rules?.tenants as DirectoryTenants),
  })
  return broker.features.directory.notify({ head })
}
