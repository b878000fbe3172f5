import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { aclFileAt, loadAclFile } from '../../src/auth/acl-file.ts'
import { AclWarnings } from '../../src/auth/acl-warnings.ts'
import { loadAclConf } from '../../src/auth/emqx/acl-conf.ts'
import type { AclSettings } from '../../src/auth/load-acl.ts'
import { silentLogger } from '../support/silent-logger.ts'
import type { RuleSource } from '../../src/auth/rule-source.ts'

/** Calls `use` with the path of a temporary file that has this text. */
export async function withAclFile<Result>(
  text: string,
  use: (path: string) => Promise<Result>,
): Promise<Result> {
  const directory = await mkdtemp(join(tmpdir(), 'grapevine-acl-'))
  try {
    await writeFile(join(directory, 'acl'), text)
    return await use(join(directory, 'acl'))
  } finally {
    await rm(directory, { recursive: true })
  }
}

/** Unlike a node, it accepts a denial that cannot work, so that generated files can have any order of rules. */
export function aclOf(aclFormat: AclSettings['aclFormat'], text: string): Promise<RuleSource> {
  return withAclFile(text, (path): Promise<RuleSource> =>
    aclFormat === 'emqx'
      ? loadAclConf(aclFileAt(path), silentLogger, new AclWarnings({}))
      : loadAclFile(path),
  )
}
