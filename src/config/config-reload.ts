/** Reads the configuration of a running node again, and tells the keys that can change at once from those that need a restart. */
import { stat } from 'node:fs/promises'
import { configKeys, valueAt } from './config-keys.ts'
import { hasAdminToken } from './cross-field-rules.ts'
import { invalidConfig, loadConfig, overriddenKeys, type ConfigSources } from './load-config.ts'
import type { NodeConfig } from './schema.ts'

const ADMIN_AUTH_KEYS = [
  'admin.token',
  'admin.operators',
  'admin.viewers',
  'admin.jwt.claims',
  'admin.jwt.usernameClaim',
  'admin.jwt.operatorClaims',
  'admin.jwt.viewerClaims',
]
const LAST_TOKEN_REMOVED =
  'admin.token: a reload cannot remove the last admin token, which would open the admin API; set a new token, or restart the node'

/** The sources of a node's configuration, and the values that they gave at its start. It can be sent to a worker. */
export interface ConfigOrigin {
  readonly sources: ConfigSources
  readonly config: NodeConfig
  /** The values of the node's last reload. A restarted worker begins with them, so that an invalid file cannot revive a revoked token. */
  readonly reloaded?: NodeConfig | undefined
}

/** Changed keys: `applied` since the last reload, and `needsRestart` since the start. */
interface ConfigChanges {
  readonly applied: string[]
  readonly needsRestart: string[]
  readonly warnings?: string[]
}

interface ReloadTarget {
  setLimits(limits: NodeConfig['limits']): void
  setLogLevel(level: NodeConfig['log']['level']): void
  setAdminTokens(admin: NodeConfig['admin']): void
  onApplied(config: NodeConfig): void
  /** Returns a warning if the cluster has another mode. */
  compareMode(mode: NodeConfig['routing']['mode']): string[]
}

export function isReloadable(path: string): boolean {
  return path.startsWith('limits.') || path === 'log.level' || ADMIN_AUTH_KEYS.includes(path)
}

/** Returns undefined unless there is a file that can be read twice. A pipe would be empty the second time, and reset every key. */
export async function originOf(
  sources: ConfigSources,
  config: NodeConfig,
): Promise<ConfigOrigin | undefined> {
  const { file, env } = sources
  if (file === undefined || /^\/(dev\/(stdin|fd\/)|proc\/)/.test(file) || !(await stat(file)).isFile())
    return undefined
  return { sources: { ...sources, env: { ...env } }, config }
}

export class ConfigReload {
  readonly #origin: ConfigOrigin
  readonly #target: ReloadTarget
  /** The configuration as last read. Only its reloadable keys are in effect. */
  last: NodeConfig

  constructor(origin: ConfigOrigin, target: ReloadTarget) {
    this.#origin = origin
    this.#target = target
    this.last = origin.config
    if (origin.reloaded !== undefined) this.#apply(origin.reloaded)
  }

  /** Reads the configuration, and returns a function that puts it into effect. Throws like `loadConfig`. */
  async reload(): Promise<() => ConfigChanges> {
    const { sources } = this.#origin
    const { config, origins } = await loadConfig(sources)
    if (hasAdminToken(this.last) && !hasAdminToken(config)) throw invalidConfig([LAST_TOKEN_REMOVED])
    const overridden = (await overriddenKeys(sources.file, config, ADMIN_AUTH_KEYS)).map(
      path =>
        `${path} in the file has no effect, because the ${origins.get(path)} overrides it; restart the node without that`,
    )
    return () => {
      const applied = this.#apply(config)
      this.#target.onApplied(config)
      const warnings = [...this.#target.compareMode(config.routing.mode), ...overridden]
      return {
        applied,
        // A restart does not apply `routing.mode` either.
        needsRestart: changedKeys(this.#origin.config, config).filter(
          path => !isReloadable(path) && path !== 'routing.mode',
        ),
        ...(warnings.length > 0 && { warnings }),
      }
    }
  }

  /** Returns the keys that have changed. */
  #apply(config: NodeConfig): string[] {
    const applied = changedKeys(this.last, config).filter(isReloadable)
    this.last = config
    if (applied.some(path => path.startsWith('limits.'))) this.#target.setLimits(config.limits)
    if (applied.includes('log.level')) this.#target.setLogLevel(config.log.level)
    if (applied.some(path => ADMIN_AUTH_KEYS.includes(path))) this.#target.setAdminTokens(config.admin)
    return applied
  }
}

function changedKeys(before: NodeConfig, after: NodeConfig): string[] {
  return configKeys()
    .map(({ path }) => path)
    .filter(path => JSON.stringify(valueAt(before, path)) !== JSON.stringify(valueAt(after, path)))
}
