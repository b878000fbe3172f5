/** Access control of a simulated broker, as with `auth.directory` and `auth.tenants`. */
import { hash } from 'node:crypto'
import { DirectoryCache } from '../../coordination/directory/directory-cache.ts'
import type { Random } from '../../core/ports/random.ts'
import { directoryCredentials } from '../../src/auth/directory/directory-credentials.ts'
import { DirectoryRules } from '../../src/auth/directory/directory-rules.ts'
import { DirectoryUsers } from '../../src/auth/directory/directory-users.ts'
import { UserListeners } from '../../src/auth/directory/user-listeners.ts'
import { PasswordVerifier } from '../../src/auth/password-verifier.ts'
import { DirectoryTenants } from '../../src/auth/tenants/directory-tenants.ts'
import { userTag } from '../../src/auth/user-tag.ts'
import type { BrokerPorts } from '../../src/node/broker-ports.ts'
import type { RuleSource } from '../../src/auth/rule-source.ts'

export const PASSWORD = 'secret'
/** The format of generated secrets, which is verified synchronously. Slow hashes would run on real threads. */
export const PASSWORD_HASH = `$gv1$${hash('sha256', PASSWORD, 'base64')}`

/** Like an ACL file that gives anonymous clients the root namespace, so that workloads without users run unchanged. */
const ANONYMOUS_ACL: RuleSource = {
  judge: ({ username }, _action, topic) =>
    (username === undefined && !topic.startsWith('$tenant/')) || undefined,
  mayReadSome: ({ username }) => username === undefined,
}

export function simulatedUsers(
  random: Random,
  sources: readonly RuleSource[],
): Pick<BrokerPorts, 'access' | 'users'> {
  const cache = new DirectoryCache()
  const tenants = new DirectoryTenants(cache, true)
  const users = new DirectoryUsers(cache, tenants, new UserListeners(), undefined)
  return {
    users: { cache, tenants, isEnabled: true },
    access: {
      credentials: directoryCredentials(cache, new PasswordVerifier(random)),
      rules: new DirectoryRules(users, [ANONYMOUS_ACL, ...sources]),
      userTag,
    },
  }
}
