import { supports } from '../../core/capabilities.ts'
import { DirectoryRefusal, type DirectoryChange, type RoleRecord } from '../../core/ports/directory.ts'
import type { Member } from '../../core/ports/membership.ts'
import { isDynsecRule } from '../../core/directory/dynsec-rule.ts'

/** Refuses a role that a member cannot read, because that member would deny everything to the role's users. */
export function assertRolesSupported(
  changes: readonly DirectoryChange[],
  members: readonly Pick<Member, 'nodeId' | 'protocolLevel'>[],
): void {
  const outdated = members.filter(member => !supports(member, 'dynsecRules')).map(({ nodeId }) => nodeId)
  if (outdated.length === 0) return
  if (
    changes.some(
      ({ kind, record }) => kind === 'roles' && (record as RoleRecord | undefined)?.acl.some(isDynsecRule),
    )
  )
    throw new DirectoryRefusal(
      'unsupported',
      `these members are too old for dynsec rules: ${outdated.join(', ')}; upgrade or stop them`,
    )
}
