import assert from 'node:assert/strict'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { EmbeddedCoordinationStore } from '../../coordination/embedded/embedded-coordination-store.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { decodeOwnership, putOwnership } from '../../coordination/records/session-record.ts'
import { compareTokens } from '../../core/ids.ts'
import type { SessionRecord, StagedOrigin } from '../../core/ports/storage/session-journal.ts'
import type { StorePage } from '../../core/ports/storage/store.ts'
import { queueClientId } from '../../core/queues/queue-names.ts'
import { importIntoCluster, planImport } from '../../src/data-tools/cluster-import.ts'
import type { WorkerStore } from '../../src/data-tools/worker-stores.ts'
import { queueSetting } from '../../src/queues/queue-setting.ts'
import { LevelStore } from '../../src/storage/level-store.ts'
import { clientPrefix, sessionKey } from '../../src/storage/session-keys.ts'
import { decodeSession, encodeSession } from '../../src/storage/session-record-codec.ts'
import { SystemClock } from '../../src/system/system-clock.ts'
import { SystemRandom } from '../../src/system/system-random.ts'
import { silentLogger } from '../support/silent-logger.ts'

describe('importing a standalone node into a cluster', () => {
  const ports = { clock: new SystemClock(), random: new SystemRandom(), logger: silentLogger }
  const keys = coordinationKeys('test')
  const tokenAt = (revision: number) => ({ epoch: 1, revision })
  let directory: string
  let disks: LevelStore[]
  let store: EmbeddedCoordinationStore
  let first: WorkerStore
  let second: WorkerStore

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'grapevine-import-'))
    disks = []
    const open = async (member: string): Promise<WorkerStore> => {
      const dir = join(directory, member)
      const disk = await LevelStore.open({ dir, sync: 'never', syncIntervalMs: 0, ...ports })
      disks.push(disk)
      return { dir, nodeId: member, member, store: disk }
    }
    first = await open('a')
    second = await open('a.w1')
    store = await EmbeddedCoordinationStore.open({ store: (await open('cluster')).store, ...ports })
    await store.transact({
      compare: [],
      success: [{ type: 'put', key: keys.epoch, value: Buffer.from('1') }],
      failure: [],
    })
  })

  afterEach(async () => {
    await store.close()
    for (const disk of disks) await disk.close()
    await rm(directory, { recursive: true })
  })

  function put(
    worker: WorkerStore,
    clientId: string,
    revision: number,
    more: Partial<SessionRecord> = {},
    staged?: StagedOrigin,
  ): void {
    const key = sessionKey(clientPrefix(clientId))
    const session = { token: tokenAt(revision), expiryIntervalSeconds: 60, disconnectedAtMs: 0, ...more }
    worker.store.append([{ type: 'put', key, value: encodeSession(key, session, { staged }) }])
  }

  async function storedSession(worker: WorkerStore, clientId: string) {
    const key = sessionKey(clientPrefix(clientId))
    return decodeSession(key, (await worker.store.get(key))!, clientId)
  }

  const recordOf = async (clientId: string) =>
    decodeOwnership((await store.get(keys.session(clientId))).entry!)!

  async function runImport(settings: StorePage = []) {
    for (const disk of disks) await disk.flush()
    const context = {
      ...ports,
      store,
      keys,
      workers: [first, second],
      settings,
      isStandalone: true,
      progress: () => undefined,
      checkMember: () => undefined,
    }
    return importIntoCluster(context, await planImport(context))
  }

  it('assigns a migrating session to its destination only if it was handed over or is active there, also on a second import', async () => {
    const departure = (to: string) => ({ to, nextPosition: 1 })
    const fromFirst = { nodeId: 'a', token: tokenAt(500) }
    put(first, 'staged', 500, { departure: departure('a.w1') })
    put(second, 'staged', 500, {}, fromFirst)
    put(first, 'given', 500, { departure: { ...departure('a.w1'), isHandedOver: true } })
    put(second, 'given', 500, {}, fromFirst)
    put(first, 'activated', 500, { departure: departure('a.w1') })
    put(second, 'activated', 600)
    put(first, 'returned', 700)
    put(second, 'returned', 600, { departure: departure('a') })
    for (let run = 0; run < 2; run++) {
      await runImport()
      for (const [clientId, owner] of [
        ['staged', first],
        ['activated', second],
        ['returned', first],
      ] as const) {
        const { token } = (await storedSession(owner, clientId)).session
        assert.partialDeepStrictEqual(await recordOf(clientId), { node: owner.member, token })
      }
      const given = await recordOf('given')
      assert.partialDeepStrictEqual(given, { node: 'a.w1', how: 'moved', from: 'a' })
      assert(compareTokens(given.token, (await storedSession(second, 'given')).staged!.token) > 0)
    }
  })

  it('keeps the cluster epoch, lowers session fencing tokens to below the store revision, and removes deduplication state', async () => {
    put(first, 'device', 100_003, { watermarks: [{ incarnation: 3, number: 900 }] })
    first.store.append([{ type: 'put', key: 'seen/1', value: Buffer.of(1) }])
    await runImport()
    const { entry, revision } = await store.get(keys.epoch)
    assert.equal(String(Buffer.from(entry!.value)), '1')
    const { session } = await storedSession(first, 'device')
    assert(compareTokens(session.token, tokenAt(revision)) < 0)
    assert.equal(session.watermarks, undefined)
    assert.equal(await first.store.get('seen/1'), undefined)
  })

  const theirs = {
    node: 'b',
    incarnation: 2,
    epoch: 0,
    tokenRevision: 7,
    nonce: 'n',
    expiry: 60,
    sinceMs: 0,
  }

  it('reports a conflict and keeps the record of a session that another node owns, even with the same token revision', async () => {
    const success = [putOwnership(keys.session('device'), { ...theirs, how: 'reclaimed' }, false)]
    await store.transact({ compare: [], success, failure: [] })
    put(first, 'device', 7)
    assert.deepEqual((await runImport()).examples, ['"device" on b'])
    const record = await recordOf('device')
    assert.partialDeepStrictEqual(record, theirs)
    assert.notDeepEqual((await storedSession(first, 'device')).session.token, record.token)
  })

  it('discards the partition of a conflicting queue even if the owner’s record has the same token', async () => {
    const partition = queueClientId('jobs')
    const key = `${queueSetting.prefix(keys)}jobs`
    const options = {
      name: 'jobs',
      filters: [],
      maxBytes: 1000,
      inflightMax: 1,
      ackTimeoutMs: 1000,
      attemptsMax: 1,
    }
    const declaration = (id: string) => queueSetting.encode({ ...options, id })
    await store.transact({
      compare: [],
      success: [
        putOwnership(keys.session(partition), { ...theirs, how: 'reclaimed' }, false),
        { type: 'put', key, value: declaration('theirs') },
      ],
      failure: [],
    })
    put(first, partition, 7)
    assert.deepEqual((await runImport([[key, declaration('ours')]])).conflictingQueues, ['jobs'])
    const record = await recordOf(partition)
    assert.partialDeepStrictEqual(record, theirs)
    assert.notDeepEqual((await storedSession(first, partition)).session.token, record.token)
  })
})
