import { DirectoryCache } from '../../../coordination/directory/directory-cache.ts'
import type { AccessRules } from '../../../core/ports/access-policy.ts'
import type { BasePorts } from '../../../core/ports/base-ports.ts'
import { ClientRules } from '../../auth/client-rules.ts'
import { DirectoryRules } from '../../auth/directory/directory-rules.ts'
import { DirectoryUsers } from '../../auth/directory/directory-users.ts'
import { warnOfRoles } from '../../auth/directory/role-warnings.ts'
import type { KeySetCache } from '../../auth/jwt-keys.ts'
import { PasswordVerifier } from '../../auth/password-verifier.ts'
import { UserListeners } from '../../auth/directory/user-listeners.ts'
import { PostgresCredentials } from '../../auth/postgres/postgres-credentials.ts'
import { RowCache } from '../../auth/postgres/row-cache.ts'
import type { NodeConfig } from '../../config/schema.ts'
import type { UserPorts } from '../../directory/broker-directory.ts'
import type { Metric } from '../../../core/ports/operator/node-status.ts'
import { metricBuilders } from '../../../core/metric-builders.ts'
import { openUserLookup } from './open-postgres-users.ts'
import { DirectoryTenants } from '../../auth/tenants/directory-tenants.ts'
import { assertWithinTenants } from '../../auth/tenants/tenant-constraints.ts'
import type { RuleSource } from '../../auth/rule-source.ts'

/** The parts of access control that outlive a reload. Creating them does no I/O. */
export class UserStores implements UserPorts {
  readonly isEnabled: boolean
  /** Kept current even without `auth.directory`, so that users can be imported before the key is set. */
  readonly cache = new DirectoryCache()
  /** The keys from the URL `auth.jwt.jwks`, so that clients can log in after a reload while that server is down. */
  readonly tokenKeys: KeySetCache = {}
  readonly tenants: DirectoryTenants
  readonly verifier: PasswordVerifier
  /** Present with `auth.postgres`. */
  readonly rows: RowCache | undefined
  readonly postgres: PostgresCredentials | undefined
  readonly #users: DirectoryUsers | undefined

  constructor(config: NodeConfig, ports: BasePorts) {
    const { directory, postgres } = config.auth
    this.isEnabled = directory
    const listeners = new UserListeners()
    this.tenants = new DirectoryTenants(this.cache, config.auth.tenants)
    const users = () => this.cache.names('users')
    this.cache.constraint = changes => {
      if (this.tenants.isEnforced) assertWithinTenants(users, this.tenants.active, changes)
    }
    warnOfRoles(this.cache, ports.logger)
    this.verifier = new PasswordVerifier(ports.random)
    if (postgres.url !== undefined) {
      const openLookup = () => openUserLookup(config)
      this.rows = new RowCache({ ...ports, openLookup }, listeners, postgres.refreshMs)
      const parts = { ...ports, rows: this.rows, directory: this.cache, verifier: this.verifier }
      this.postgres = new PostgresCredentials(parts, postgres)
    }
    this.#users = directory ? new DirectoryUsers(this.cache, this.tenants, listeners, this.rows) : undefined
  }

  get metrics(): Metric[] {
    const { gauge } = metricBuilders('directory_')
    const { counter } = metricBuilders('auth_postgres_')
    const { cache, rows } = this
    return [
      gauge(
        'sequence',
        'Number of the latest change to users and roles that this member has applied.',
        () => cache.sequence,
      ),
      gauge('users', 'Users in the directory.', () => cache.count('users')),
      gauge('bytes', 'Size of all records in the directory.', () => cache.bytes),
      counter('queries', 'User queries sent to PostgreSQL.', () => rows?.reader.stats.queries ?? 0),
      counter('failures', 'User queries that failed or timed out.', () => rows?.reader.stats.failures ?? 0),
    ]
  }

  rulesWith(sources: readonly RuleSource[]): AccessRules {
    return this.#users === undefined ? new ClientRules(sources) : new DirectoryRules(this.#users, sources)
  }
}
