/**
 * Revokes replaced admin tokens in the whole cluster, so that a node with an outdated configuration does not accept one again.
 *
 * Each node lists the fingerprints of all tokens that it has had in its data directory. A token that it no longer has counts as replaced
 * once most running nodes have the node's new value of that key, so one misconfigured node revokes nothing. The node then records the
 * fingerprint in the coordination store, and records it again if the store loses it.
 */
import { readMembers } from '../../../coordination/members/unsupported-members.ts'
import { coordinationKeys, type CoordinationKeys } from '../../../coordination/records/keys.ts'
import { resultOf } from '../../../coordination/store/store-calls.ts'
import type { CoordinationStore } from '../../../core/ports/coordination-store.ts'
import type { Logger } from '../../../core/ports/logger.ts'
import { machineOf, UNUSED_SETTING, type Member } from '../../../core/ports/membership.ts'
import { listTokens } from '../../admin/callers.ts'
import type { NodeConfig } from '../../config/schema.ts'
import { comparedKeys, fingerprintOf, tokenFingerprint } from '../../config/setting-fingerprints.ts'
import type { NoteFile } from '../../../core/ports/note-file.ts'
import { INITIAL_TOKEN, tokenHistoryFile } from '../data-dir.ts'
import type { Startup } from './startup.ts'

const CHECK_INTERVAL_MS = 2000

export class ReplacedTokens {
  readonly #store: CoordinationStore
  readonly #keys: CoordinationKeys
  readonly #file: NoteFile
  readonly #logger: Logger
  /** The configuration key of each token that this node has had, or `INITIAL_TOKEN`, by fingerprint. */
  readonly #history = new Map<string, string>()
  readonly #replaced = new Set<string>()
  readonly #logged = new Set<string>()
  #savedHistory: string | undefined
  #config: NodeConfig
  #current: Promise<Fingerprints>

  /** Returns undefined if there are no other nodes, or if this process has no admin port. Rejects if the coordination store does. */
  static async open(
    { config, components: { worker }, ports, closers }: Startup,
    store: CoordinationStore,
    members: () => readonly Member[],
  ): Promise<ReplacedTokens | undefined> {
    if (config.coordination.store !== 'etcd' || !config.admin.enabled) return undefined
    if (worker !== undefined && worker.workers[0] !== config.node.id) return undefined
    const tokens = new ReplacedTokens(config, store, ports.logger)
    await tokens.#loadHistory()
    await tokens.#check(members())
    let checking: Promise<unknown> | undefined
    const timer = ports.clock.repeat(CHECK_INTERVAL_MS, () => {
      // The next check repeats a failed one. An unusable store or disk is reported elsewhere.
      checking ??= Promise.allSettled([tokens.#check(members())]).then(() => (checking = undefined))
    })
    closers.add(() => timer.cancel())
    return tokens
  }

  private constructor(config: NodeConfig, store: CoordinationStore, logger: Logger) {
    this.#store = store
    this.#keys = coordinationKeys(config.node.cluster)
    this.#file = tokenHistoryFile(config.node.dataDir)
    this.#logger = logger
    this.#config = config
    this.#current = fingerprintsOf(config)
  }

  /** Takes the tokens of a reloaded configuration. */
  configure(admin: NodeConfig['admin']): void {
    this.#config = { ...this.#config, admin: { ...admin, enabled: true } }
    this.#current = fingerprintsOf(this.#config)
  }

  /** True if `token` is configured here, but the cluster has replaced it. */
  async has(token: string): Promise<boolean> {
    const own = (await this.#current).tokens.find(each => each.token === token)
    return own !== undefined && this.#replaced.has(own.fingerprint)
  }

  async #check(members: readonly Member[]): Promise<void> {
    const { tokens, settings } = await this.#current
    if (tokens.length === 0 && this.#history.size === 0) return
    const prefix = this.#keys.replacedTokens
    const stored = new Set(
      (await this.#store.range(prefix)).entries.map(({ key }) => key.slice(prefix.length)),
    )
    for (const fingerprint of stored) this.#replaced.add(fingerprint)
    await this.#checkInitialToken()
    const refused = tokens.filter(({ fingerprint }) => this.#replaced.has(fingerprint))
    for (const token of refused) this.#logRefused(token)
    // An outdated configuration must not revoke the tokens that succeeded it.
    for (const [fingerprint, key] of refused.length === 0 ? this.#history : []) {
      const isDropped = key !== INITIAL_TOKEN && !tokens.some(own => own.fingerprint === fingerprint)
      if (isDropped && shareWith(members, key, settings.get(key)) > 0.5) this.#replaced.add(fingerprint)
    }
    for (const fingerprint of this.#replaced) {
      if (stored.has(fingerprint)) continue
      const put = { type: 'put', key: prefix + fingerprint, value: new Uint8Array() } as const
      resultOf(await this.#store.transact({ compare: [], success: [put], failure: [] }))
    }
    for (const { fingerprint, key } of tokens)
      if (this.#history.get(fingerprint) !== INITIAL_TOKEN) this.#history.set(fingerprint, key)
    await this.#saveHistory()
  }

  /** Compares the token that `join` wrote with those of the other nodes, because releases up to 0.6.0 record no replacement. */
  async #checkInitialToken(): Promise<void> {
    for (const [fingerprint, key] of this.#history) {
      if (key !== INITIAL_TOKEN) continue
      const others = (await readMembers({ store: this.#store, keys: this.#keys })).filter(
        member => member.settings !== undefined && machineOf(member) !== this.#config.node.id,
      )
      const share = shareWith(others, 'admin.token', fingerprint)
      if (share < 0.5) this.#replaced.add(fingerprint)
      if (!Number.isNaN(share)) this.#history.set(fingerprint, 'admin.token')
    }
  }

  async #loadHistory(): Promise<void> {
    this.#savedHistory = await this.#file.read()
    for (const [, fingerprint = '', key = ''] of (this.#savedHistory ?? '').matchAll(/^(\S+) (\S+)$/gm))
      this.#history.set(fingerprint, key)
  }

  async #saveHistory(): Promise<void> {
    const text = Array.from(this.#history, entry => entry.join(' ')).join('\n')
    if (text === this.#savedHistory) return
    try {
      await this.#file.write(text)
      this.#savedHistory = text
    } catch {
      // A full disk must not prevent the start. The next check tries again.
    }
  }

  #logRefused({ fingerprint, key, name }: Fingerprints['tokens'][number]): void {
    if (this.#logged.has(fingerprint)) return
    this.#logged.add(fingerprint)
    this.#logger.warn(
      'this node refuses one of its admin tokens, because the cluster has replaced it; configure the current token or a new one, and reload',
      { event: 'admin.token-replaced', key, tokenName: name },
    )
  }
}

type Fingerprints = Awaited<ReturnType<typeof fingerprintsOf>>

/** Returns the fingerprint of each token, and by key those that the node publishes in its member record. */
async function fingerprintsOf(config: NodeConfig) {
  const tokens = []
  for (const own of listTokens(config.admin))
    tokens.push({ ...own, fingerprint: await tokenFingerprint(config.node.cluster, own.token) })
  const settings = new Map<string, string | undefined>()
  for (const key of comparedKeys())
    if (tokens.some(own => own.key === key.path)) settings.set(key.path, await fingerprintOf(config, key))
  return { tokens, settings }
}

/** Returns the share of the machines with an admin port that publish this fingerprint for `key`; NaN if there are none. */
function shareWith(members: readonly Member[], key: string, fingerprint: string | undefined): number {
  const brokers = members.filter(({ promotedReplica }) => promotedReplica === undefined)
  const machines = Array.from(
    Map.groupBy(brokers, machineOf).values(),
    workers => workers.find(({ settings }) => settings !== undefined)?.settings,
  ).filter(settings => settings?.[key] !== UNUSED_SETTING)
  return (
    machines.filter(settings => settings !== undefined && settings[key] === fingerprint).length /
    machines.length
  )
}
