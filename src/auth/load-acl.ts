import type { Hash } from 'node:crypto'
import type { Logger } from '../../core/ports/logger.ts'
import { aclFileAt, loadAclFile, type AclFile } from './acl-file.ts'
import { AclWarnings, type AclContext } from './acl-warnings.ts'
import { lineError } from './auth-file.ts'
import type { EmqxAcl } from './emqx/emqx-acl.ts'

export interface AclSettings {
  readonly aclFile?: string | undefined
  readonly aclFormat: 'mosquitto' | 'emqx'
}

/**
 * Reads `auth.aclFile`, if it is set. Imports `re2js` only for EMQX's format. Rejects with AUTH_FILE_INVALID, also for a denial that cannot
 * work.
 */
export async function loadAcl(
  { aclFile, aclFormat }: AclSettings,
  logger: Logger,
  digest?: Hash,
  context: AclContext = {},
): Promise<AclFile | EmqxAcl | undefined> {
  if (aclFile === undefined) return undefined
  const warnings = new AclWarnings(context)
  let acl: AclFile | EmqxAcl
  if (aclFormat === 'mosquitto') acl = await loadAclFile(aclFile, digest, warnings)
  else {
    const { loadAclConf } = await import('./emqx/acl-conf.ts')
    acl = await loadAclConf(aclFileAt(aclFile, digest), logger, warnings)
  }
  if (warnings.denial !== undefined)
    throw lineError(aclFileAt(aclFile), warnings.denial.line, warnings.denial.problem)
  warnings.log(logger, { aclFile })
  return acl
}
