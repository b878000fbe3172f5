import { DirectoryCache } from '../../../coordination/directory/directory-cache.ts'
import type { AccessRules, RuleSource } from '../../../core/ports/access-policy.ts'
import { ClientRules } from '../../auth/client-rules.ts'
import { DirectoryRules } from '../../auth/directory/directory-rules.ts'
import { DirectoryUsers } from '../../auth/directory/directory-users.ts'
import { PasswordVerifier } from '../../auth/password-verifier.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { BasePorts } from '../broker-ports.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { metricBuilders } from '../metrics/metric-builders.ts'

/** The parts of access control that outlive a reload. Creating them does no I/O. */
export class UserStores {
  /** Kept current even without `auth.directory`, so that users can be imported before the key is set. */
  readonly cache = new DirectoryCache()
  readonly verifier: PasswordVerifier
  readonly #users: DirectoryUsers | undefined

  constructor({ auth }: NodeConfig, ports: BasePorts) {
    this.verifier = new PasswordVerifier(ports.random)
    this.#users = auth.directory ? new DirectoryUsers(this.cache) : undefined
  }

  get metrics(): Metric[] {
    const { gauge } = metricBuilders('directory_')
    const { cache } = this
    return [
      gauge(
        'sequence',
        'Number of the latest change to users and roles that this member has applied.',
        () => cache.sequence,
      ),
      gauge('users', 'Users in the directory.', () => cache.count('users')),
      gauge('bytes', 'Size of all records in the directory.', () => cache.bytes),
    ]
  }

  rulesWith(sources: readonly RuleSource[]): AccessRules {
    return this.#users === undefined ? new ClientRules(sources) : new DirectoryRules(this.#users, sources)
  }
}
