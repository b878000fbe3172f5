/**
 * Imports the migrated or restored data directory of a stopped node into a coordination store, by writing the records
 * that the node would have left there. Afterwards the node starts as after any restart.
 *
 * Invariants: a session that another node owns stays there, the epoch of a store in use is not raised, and every step
 * is safe to interrupt and repeat.
 */
import { isAbsent, resultOf } from '../../coordination/store/store-calls.ts'
import { compareTokens, type Incarnation, type NodeId } from '../../core/ids.ts'
import type { Logger } from '../../core/ports/logger.ts'
import type { EpochMark } from '../../core/ports/storage/epoch-memory.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { queueNameOf } from '../../core/queues/queue-names.ts'
import { queueOfPartition } from '../../core/queues/queue-partitions.ts'
import { IMPORTED_COVERAGE, isReaderCoverage } from '../../core/retained/retained-coverage.ts'
import { dataDirId } from '../node/data-dir.ts'
import { storeJournals } from '../storage/store-journals.ts'
import { importSettings, planSettings, type SettingsPlan } from '../backup/cluster-settings.ts'
import { readMember, registerDirectory, type MemberState } from './member-records.ts'
import {
  claim,
  observe,
  retrying,
  type Claimant,
  type ClusterContext,
  type ObservedSession,
} from './session-records.ts'
import { detachFromRevisions, sessionBatches, voidSession, type SessionRow } from './stored-sessions.ts'
import { checkTrial, recordTrial } from './trial-import.ts'
import type { WorkerStore } from './worker-stores.ts'

/** Reports a step, and the fraction of it that is done if that is known. */
export type Progress = (step: string, share?: number) => void

interface ImportContext extends ClusterContext {
  readonly logger: Logger
  readonly progress: Progress
  readonly workers: readonly WorkerStore[]
  readonly settings: StorePage
  /** True if the data was last used with an embedded store, whose revisions mean nothing in the target store. */
  readonly isStandalone: boolean
  /** True if the data was restored with `--trial`. */
  readonly isTrial?: boolean
  /** True if all nodes are being restored from one cluster backup. */
  readonly isClusterRestore?: boolean
  /** Throws if the worker's data directory must not be registered under this member id. */
  checkMember(state: MemberState, worker: WorkerStore): void
}

export interface ImportReport extends Omit<SettingsPlan, 'writes'> {
  /** Client sessions that the node owns; queue partitions are not counted. */
  readonly sessions: number
  /** Number of sessions and queue partitions that other nodes own, not counting the partitions of `conflictingQueues`. */
  readonly conflictingSessions: number
  /** Descriptions of the first few conflicting sessions. */
  readonly examples: readonly string[]
}

const EXAMPLES_MAX = 10

/**
 * Returns what `importIntoCluster` would do, and writes nothing. Rejects with COORDINATION_UNAVAILABLE, `checkMember`'s error, or a local
 * store's error such as STORE_CORRUPT.
 */
export async function planImport(context: ImportContext): Promise<ImportReport> {
  const { store, keys, workers, progress } = context
  const members = workers.map(({ member }) => member)
  await checkTrial(context, context.isTrial === true, members)
  for (const worker of workers) context.checkMember(await readMember(context, worker.member), worker)
  const report = newReport(await planSettings(store, keys, context.settings))
  for (const worker of workers) {
    for await (const batch of sessionBatches(worker.store)) {
      progress(`checking sessions: ${report.sessions + report.conflictingSessions}`)
      for (const { row, record } of await observe(context, withoutConflictingQueues(batch, report)))
        count(report, row, record === undefined || members.includes(record.node) ? undefined : record.node)
    }
  }
  return report
}

/** Performs the import. The node discards conflicting sessions and queues at start-up. Rejects like `planImport`. */
export async function importIntoCluster(context: ImportContext, plan: ImportReport): Promise<ImportReport> {
  const { store, keys, workers, progress, logger } = context
  const memories = workers.map(worker => storeJournals(worker.store, logger).epochMemory)
  const marks = await Promise.all(memories.map(memory => memory.load()))
  await retrying(context, () => recordTrial(context, context.isTrial === true))
  const { epoch, isUnrelated } = await retrying(context, () => settleEpoch(context, marks))

  const incarnations = new Map<NodeId, Incarnation>()
  for (const worker of workers) {
    incarnations.set(worker.member, await retrying(context, () => registerWorker(context, worker, epoch)))
    progress('converting sessions')
    if (isUnrelated) await detachFromRevisions(worker.store)
  }
  const report = await claimSessions(context, { epoch, incarnations }, plan)
  // Write the settings after the sessions: a member that sees a declared queue without an owner creates it, empty.
  progress('writing settings, users and roles')
  await retrying(context, () => importSettings(store, keys, context.settings))

  const { revision } = await retrying(context, () => store.get(keys.epoch))
  for (const [index, memory] of memories.entries()) {
    const { owners = [], resizeNumber = 0 } = marks[index] ?? {}
    // `owners` makes claims for unknown sessions wait until the other members of a restored cluster have claimed theirs (PROTOCOL 14.2).
    memory.save({
      epoch,
      revision,
      claimedEpoch: epoch,
      resizeNumber,
      owners: context.isStandalone ? [] : owners,
    })
  }
  for (const worker of workers) await worker.store.flush()
  return report
}

async function registerWorker(
  context: ImportContext,
  worker: WorkerStore,
  epoch: number,
): Promise<Incarnation> {
  const state = await readMember(context, worker.member)
  context.checkMember(state, worker)
  if (state.last === undefined || context.isStandalone) await importRetainedMessages(context, worker)
  return registerDirectory(context, state, { dataDirId: await dataDirId(worker.dir), epoch })
}

async function claimSessions(
  context: ImportContext,
  node: Omit<Claimant, 'member'>,
  plan: ImportReport,
): Promise<ImportReport> {
  const report = newReport(plan)
  const total = Math.max(1, plan.sessions + plan.conflictingSessions)
  const claimRows = async ({ member, store }: WorkerStore, rows: readonly SessionRow[]): Promise<void> => {
    const refused = await claim(context, { ...node, member }, rows)
    for (const row of rows) {
      const record = refused.find(other => other.row === row)?.record
      count(report, row, record?.node)
      voidIfSameToken(store, { row, record })
    }
    context.progress(
      'registering sessions',
      Math.min(1, (report.sessions + report.conflictingSessions) / total),
    )
  }
  // A staged (incoming) session is claimed only if no worker has it active, so staged sessions come last.
  const staged: [WorkerStore, SessionRow][] = []
  for (const worker of context.workers) {
    for await (const batch of sessionBatches(worker.store)) {
      const rows = withoutConflictingQueues(batch, plan)
      const discarded = batch.filter(row => !rows.includes(row))
      if (discarded.length > 0)
        for (const observed of await observe(context, discarded)) voidIfSameToken(worker.store, observed)
      for (const row of rows) if (row.staged !== undefined) staged.push([worker, row])
      await claimRows(
        worker,
        rows.filter(row => row.staged === undefined),
      )
    }
  }
  for (const [worker, row] of staged) await claimRows(worker, [row])
  return report
}

/**
 * Voids a session that this node must discard, if the cluster's ownership record has the same fencing token. Tokens from different stores
 * can coincide, and the node would then mistake the record for its own at start-up.
 */
function voidIfSameToken(
  store: WorkerStore['store'],
  { row, record }: Pick<ObservedSession, 'row' | 'record'>,
): void {
  if (record !== undefined && compareTokens(record.token, row.session.token) === 0) voidSession(store, row)
}

/**
 * Returns the store's epoch, first setting it above the imported data's if the store has none. `isUnrelated` is true if
 * the store already had an epoch and may reissue tokens and incarnations that occur in the imported data.
 */
async function settleEpoch(
  { store, keys, isStandalone }: ImportContext,
  marks: readonly (EpochMark | undefined)[],
): Promise<{ epoch: number; isUnrelated: boolean }> {
  const next = Math.max(1, ...marks.map(mark => mark?.epoch ?? 0)) + 1
  const outcome = await store.transact({
    compare: [isAbsent(keys.epoch)],
    success: [{ type: 'put', key: keys.epoch, value: Buffer.from(String(next)) }],
    failure: [{ type: 'get', key: keys.epoch }],
  })
  const { results, revision } = resultOf(outcome)
  const [found] = results
  if (found?.type !== 'get') return { epoch: next, isUnrelated: false }
  const epoch = Number(new TextDecoder().decode(found.entry?.value))
  const isBehind = marks.some(mark => mark !== undefined && compareTokens({ epoch, revision }, mark) < 0)
  return { epoch, isUnrelated: isStandalone || isBehind }
}

/**
 * Erases the worker's coverage if the cluster has other nodes, whose retained messages may have another history. Each side would
 * otherwise take the messages that the other lacks for deleted ones (PROTOCOL 10.2).
 */
async function importRetainedMessages(context: ImportContext, { store }: WorkerStore): Promise<void> {
  const { keys, workers, logger } = context
  const own = new Set(workers.map(({ member }) => keys.incarnation(member)))
  const { entries } = await context.store.range(keys.incarnations)
  if (entries.every(({ key }) => own.has(key))) return
  const { retainedJournal } = storeJournals(store, logger)
  const saved = context.isClusterRestore === true ? await retainedJournal.loadCoverage() : undefined
  // A reader's coverage vouches for nothing, and keeps the worker from loading a whole index.
  if (saved !== undefined && isReaderCoverage(saved)) return
  retainedJournal.saveCoverage(IMPORTED_COVERAGE)
  await store.flush()
}

type Tally = { -readonly [Key in keyof ImportReport]: ImportReport[Key] }

function newReport(plan: SettingsPlan | ImportReport): Tally {
  const { queues, bans, conflictingQueues, conflictingMode, hasConflictingDirectory } = plan
  const settings = { queues, bans, conflictingQueues, conflictingMode, hasConflictingDirectory }
  return { ...settings, sessions: 0, conflictingSessions: 0, examples: [] }
}

/** Adds a session to the import's counts. `owner` is set if another node owns it. */
function count(report: Tally, { clientId }: SessionRow, owner: NodeId | undefined): void {
  const partition = queueNameOf(clientId)
  if (owner === undefined) report.sessions += partition === undefined ? 1 : 0
  else if (report.conflictingSessions++ < EXAMPLES_MAX) {
    const name = partition === undefined ? JSON.stringify(clientId) : `queue ${partition}`
    report.examples = [...report.examples, `${name} on ${owner}`]
  }
}

function withoutConflictingQueues(
  rows: readonly SessionRow[],
  { conflictingQueues }: ImportReport,
): SessionRow[] {
  return rows.filter(
    ({ clientId }) => !conflictingQueues.includes(queueOfPartition(queueNameOf(clientId) ?? '')),
  )
}
