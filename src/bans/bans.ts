/**
 * Cluster-wide bans and kicks. Bans live in the coordination store and are cached on every node, so a CONNECT needs no
 * store request to check them.
 *
 * Invariant: every change to the bans that may affect connected clients calls `disconnect` with a predicate that matches them.
 */
import type { BanCandidate, Ban, BanControl, BanTarget } from '../../core/ports/operator/bans.ts'
import type {
  CoordinationEntry,
  CoordinationOperation,
  CoordinationWatch,
} from '../../core/ports/coordination-store.ts'
import type { Feature } from '../../core/ports/feature.ts'
import { limits } from '../../core/limits.ts'
import { isAtRevision, resultOf } from '../../coordination/store/store-calls.ts'
import { BanRepair } from '../../coordination/members/ban-repair.ts'
import { nameOf, namesOf, networkOf, networksWith, parseName, type Network } from './ban-targets.ts'
import { encodeRecord, parseRecord } from '../../coordination/records/json-record.ts'
import type { CoordinationContext } from '../../coordination/coordination-context.ts'

interface BansContext extends Pick<CoordinationContext, 'store' | 'clock' | 'keys'> {
  readonly disconnect: (matches: (client: BanCandidate) => boolean) => void
}

export class Bans implements BanControl, Feature {
  readonly loadBefore = 'links'
  readonly #context: BansContext
  /** The cached bans by target name, such as `user/alice`. */
  readonly #bans = new Map<string, Ban>()
  /** Parsed CIDR ranges of the network bans, by target name. */
  readonly #networks = new Map<string, Network>()
  /** The mod revision of each cached ban, by target name. */
  readonly #revisions = new Map<string, number>()
  readonly #watches: CoordinationWatch[] = []
  readonly #repair: BanRepair

  constructor(context: BansContext) {
    this.#context = context
    this.#repair = new BanRepair(context)
  }

  load(): void {
    const { store, keys, disconnect } = this.#context
    this.#watches.push(
      store.watch(keys.bans, {
        onReset: (entries, revision) => {
          this.#reset(entries)
          this.#repair.check(revision)
          if (this.#bans.size > 0) disconnect(client => this.isBanned(client))
        },
        onEvents: (events, revision) => {
          for (const event of events) {
            if (event.type === 'put') this.#learn(event.entry)
            else this.#deleted(event.key, event.revision)
          }
          this.#repair.check(revision)
          if (this.#bans.size > 0) disconnect(client => this.isBanned(client))
        },
      }),
      store.watch(keys.kicks, {
        // Kicks missed while the watch was down are skipped: the client may have connected after the kick.
        onReset: () => undefined,
        onEvents: events => {
          for (const event of events) {
            const unwanted =
              event.type === 'put' ? parseName(event.entry.key.slice(keys.kicks.length)) : undefined
            if (unwanted !== undefined) disconnect(matcherFor(unwanted))
          }
        },
      }),
    )
  }

  stop(): void {
    for (const watch of this.#watches) watch.close()
    this.#repair.close()
  }

  isBanned(client: BanCandidate): boolean {
    if (this.#bans.size === 0) return false
    const names = [...namesOf(client), ...networksWith(client, this.#networks)]
    return names.some(name => this.#isInForce(this.#bans.get(name)))
  }

  bans(): readonly Ban[] {
    return [...this.#bans.values()].filter(ban => this.#isInForce(ban))
  }

  async ban(ban: Ban): Promise<boolean> {
    const { store, keys } = this.#context
    const name = nameOf(ban)
    const over = [...this.#bans].filter(([other, old]) => other !== name && !this.#isInForce(old))
    if (this.#bans.size - over.length >= limits.bansMax && !this.#bans.has(name)) return false
    const value = encodeBan(ban)
    const forgotten = over.slice(0, EXPIRED_DELETES_MAX)
    const { revision } = resultOf(
      await store.transact({
        compare: [],
        success: [
          { type: 'put', key: keys.bans + name, value },
          ...forgotten.map(([other]) => this.#deleteIfUnchanged(other)),
        ],
        failure: [],
      }),
    )
    this.#set(ban, revision)
    return true
  }

  async lift(unwanted: BanTarget): Promise<boolean> {
    const { store, keys } = this.#context
    const key = keys.bans + nameOf(unwanted)
    const { results } = resultOf(
      await store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] }),
    )
    const wasMissing = this.#repair.missing.has(key) && this.#bans.has(nameOf(unwanted))
    this.#delete(nameOf(unwanted))
    return wasMissing || results.some(result => result.type === 'delete' && result.deleted > 0)
  }

  async kick(unwanted: BanTarget): Promise<void> {
    const { store, keys } = this.#context
    const key = keys.kicks + nameOf(unwanted)
    const put = { type: 'put', key, value: new Uint8Array() } as const
    resultOf(await store.transact({ compare: [], success: [put], failure: [] }))
    // Watchers act on the put, so the key is deleted at once. If this delete fails, the leftover key is harmless.
    await store.transact({ compare: [], success: [{ type: 'delete', key }], failure: [] })
  }

  /** Replaces the cache. A ban that the store lacks, or that ends earlier there, stays in force until `BanRepair` has found out why. */
  #reset(entries: readonly CoordinationEntry[]): void {
    const known = this.bans()
    for (const name of this.#bans.keys()) this.#delete(name)
    for (const entry of entries) this.#learn(entry)
    for (const ban of known) {
      const name = nameOf(ban)
      const stored = this.#bans.get(name)
      if (stored !== undefined && (stored.untilMs ?? Infinity) >= (ban.untilMs ?? Infinity)) continue
      const atRevision = this.#revisions.get(name) ?? 0
      const onLifted = (): void => (stored === undefined ? this.#delete(name) : this.#set(stored, atRevision))
      this.#set(ban, atRevision)
      this.#repair.missing.set(this.#context.keys.bans + name, {
        value: encodeBan(ban),
        atRevision,
        onLifted,
      })
    }
  }

  #learn({ key, value, modRevision }: CoordinationEntry): void {
    const unwanted = parseName(key.slice(this.#context.keys.bans.length))
    const untilMs = parseRecord(value)?.['untilMs']
    if (unwanted !== undefined)
      this.#set({ ...unwanted, untilMs: typeof untilMs === 'number' ? untilMs : undefined }, modRevision)
  }

  #deleted(key: string, revision: number): void {
    const name = key.slice(this.#context.keys.bans.length)
    const ban = this.#bans.get(name)
    this.#delete(name)
    if (ban !== undefined && this.#isInForce(ban))
      this.#repair.missing.set(key, { value: encodeBan(ban), atRevision: 0, deletedAt: revision })
  }

  /** Compares the revision, because the cache may lag behind the store, where another node may have renewed the ban. */
  #deleteIfUnchanged(name: string): CoordinationOperation {
    const key = this.#context.keys.bans + name
    const compare = [isAtRevision(key, this.#revisions.get(name) ?? 0)]
    return { type: 'transaction', transaction: { compare, success: [{ type: 'delete', key }], failure: [] } }
  }

  #set(ban: Ban, modRevision: number): void {
    const name = nameOf(ban)
    const network = networkOf(ban)
    this.#bans.set(name, ban)
    this.#revisions.set(name, modRevision)
    this.#repair.missing.delete(this.#context.keys.bans + name)
    if (network !== undefined) this.#networks.set(name, network)
  }

  #delete(name: string): void {
    this.#bans.delete(name)
    this.#revisions.delete(name)
    this.#networks.delete(name)
    this.#repair.missing.delete(this.#context.keys.bans + name)
  }

  #isInForce(ban: Ban | undefined): boolean {
    return ban !== undefined && (ban.untilMs === undefined || ban.untilMs > this.#context.clock.wallNow())
  }
}

const EXPIRED_DELETES_MAX = 50

function encodeBan({ untilMs }: Ban): Uint8Array {
  return encodeRecord({ untilMs: untilMs ?? null })
}

function matcherFor(unwanted: BanTarget): (client: BanCandidate) => boolean {
  const name = nameOf(unwanted)
  const network = networkOf(unwanted)
  if (network === undefined) return client => namesOf(client).includes(name)
  const networks = new Map([[name, network]])
  return client => networksWith(client, networks).length > 0
}
