/**
 * The cluster's rules: one record in the coordination store, cached on every node.
 *
 * Invariant: a node never returns to an earlier revision. It rewrites a missing or older record, so the rules survive an emptied or
 * restored store.
 */
import type { Clock, Timer } from '../../core/ports/clock.ts'
import type {
  CoordinationEntry,
  CoordinationStore,
  CoordinationWatch,
} from '../../core/ports/coordination-store.ts'
import type { Random } from '../../core/ports/random.ts'
import type { RuleDefinition, RuleList, RuleRefusal } from '../../core/ports/rules.ts'
import { encodeRecord, isCount, isFields, parseRecord } from '../../coordination/records/json-record.ts'
import { isAtRevision, keyOf, resultOf, withRetries } from '../../coordination/store/store-calls.ts'

const LOAD_TIMEOUT_MS = 30_000
const REPAIR_RETRY_MS = 1000
/** Replaces a corrupt record. A rule without an action cannot be compiled, so it rejects messages instead of passing them unchecked. */
const UNREADABLE: RuleList = {
  revision: 0,
  rules: [
    { name: 'unreadable-record', filters: ['#', '$queue/#'] },
    { name: 'unreadable-record.tenants', filters: ['#', '$queue/#'], tenant: '*' },
  ],
}

interface RuleRecordContext {
  readonly store: CoordinationStore
  readonly key: string
  readonly clock: Clock
  readonly random: Random
  readonly onChanged: (list: RuleList) => void
}

export class RuleRecord {
  /** Undefined while the cluster has never stored rules. */
  list: RuleList | undefined
  readonly #context: RuleRecordContext
  #watch: CoordinationWatch | undefined
  #repair: Timer | undefined
  #isClosed = false

  constructor(context: RuleRecordContext) {
    this.#context = context
  }

  /** Reads the record and starts watching it. Rejects with COORDINATION_UNAVAILABLE. */
  async load(): Promise<void> {
    const { store, key } = this.#context
    this.#observe((await withRetries(this.#context, LOAD_TIMEOUT_MS, () => store.get(key))).entry)
    if (this.#isClosed) return
    this.#watch = store.watch(key, {
      onReset: entries => this.#observe(entries.find(entry => entry.key === key)),
      onEvents: events => {
        const last = events.findLast(event => keyOf(event) === key)
        if (last !== undefined) this.#observe(last.type === 'put' ? last.entry : undefined)
      },
    })
  }

  close(): void {
    this.#isClosed = true
    this.#watch?.close()
    this.#repair?.cancel()
  }

  /** Replaces the rules by compare-and-swap. `change` is called when `list` is current, and again after a conflict. */
  async update(change: () => readonly RuleDefinition[] | RuleRefusal): Promise<RuleList | RuleRefusal> {
    const { store, key } = this.#context
    for (;;) {
      const { entry } = await store.get(key)
      this.#observe(entry)
      const rules = change()
      if ('refusal' in rules) return rules
      if (this.list !== undefined && isSameJson(rules, this.list.rules)) return this.list
      const list = { revision: (this.list?.revision ?? 0) + 1, rules }
      if (!(await this.#write(list, entry))) continue
      this.#adopt(list)
      return list
    }
  }

  #observe(entry: CoordinationEntry | undefined): void {
    const stored = entry && decode(entry.value)
    if (stored !== undefined) this.#adopt(stored)
    if (this.#isClosed || this.list === undefined || (stored?.revision ?? 0) >= this.list.revision) return
    this.#write(this.list, entry).catch(() => {
      this.#repair?.cancel()
      this.#repair = this.#context.clock.schedule(REPAIR_RETRY_MS, () => this.#observe(entry))
    })
  }

  #adopt(list: RuleList): void {
    if (list.revision < (this.list?.revision ?? 0) || isSameJson(list, this.list)) return
    this.list = list
    this.#context.onChanged(list)
  }

  /** Returns false if the store no longer has `replaced`. */
  async #write(list: RuleList, replaced: CoordinationEntry | undefined): Promise<boolean> {
    const { store, key } = this.#context
    const outcome = await store.transact({
      compare: [isAtRevision(key, replaced?.modRevision ?? 0)],
      success: [{ type: 'put', key, value: encodeRecord(list) }],
      failure: [],
    })
    return resultOf(outcome).succeeded
  }
}

export function isSameJson(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}

function decode(value: Uint8Array): RuleList {
  const { revision, rules } = parseRecord(value) ?? {}
  return isCount(revision) && Array.isArray(rules) && rules.every(isRule) ? { revision, rules } : UNREADABLE
}

function isRule(rule: unknown): rule is RuleDefinition {
  if (!isFields(rule)) return false
  const { name, filters } = rule
  return typeof name === 'string' && Array.isArray(filters) && filters.every(one => typeof one === 'string')
}
