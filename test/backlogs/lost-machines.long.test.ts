import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { LoopDisk } from '../support/loop-disk.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { NumberedPublisher, NumberedSubscriber } from './numbered-clients.ts'

const BACKLOG_MB = Number(process.env['BACKLOG_MB'] ?? 1000)
/** Random, so that the journal cannot compress it. */
const PADDING = randomBytes(8000)
const BACKLOG_COUNT = Math.ceil((BACKLOG_MB * 1e6) / PADDING.length)
const DISK_BYTES = 20e9
const NODES = ['n0', 'n1', 'n2']
const STEP_MS = 1_800_000

describe(`three nodes with default replication and a backlog of ${BACKLOG_MB} MB each @soak`, function () {
  this.timeout(STEP_MS)
  this.bail(true)
  let directory: string
  let lab: ClusterLab
  const disks = new Map<string, LoopDisk>()
  /** Each node starts with one offline session. */
  const sessions = NODES.map(nodeId => ({
    nodeId,
    subscriber: new NumberedSubscriber(`backend-${nodeId}`, BACKLOG_COUNT + 1e6),
    publisher: new NumberedPublisher(`up/${nodeId}`, PADDING),
  }))

  const mqtt = (nodeId: string): string => lab.node(nodeId).mqtt
  const dataDir = (nodeId: string): string => join(disks.get(nodeId)!.path, 'data')

  async function start(nodeId: string): Promise<void> {
    lab.launch(nodeId)
    await lab.ready(nodeId, STEP_MS)
  }

  async function fullyReplicated(): Promise<void> {
    const isZero = async (nodeId: string, name: string): Promise<boolean> =>
      (await lab.metric(nodeId, name)) === 0
    for (const nodeId of NODES)
      for (const name of ['grapevine_promoted_replicas', 'grapevine_replicas_out_of_sync'])
        await lab.until(`${name} of ${nodeId} is 0`, () => isZero(nodeId, name), STEP_MS)
  }

  /** Publishes to all sessions through that node while `fault` runs. */
  async function underLoad(nodeId: string, fault: () => Promise<void>): Promise<void> {
    for (const { publisher } of sessions) await publisher.start(mqtt(nodeId))
    await publishMore(100)
    await fault()
    for (const { publisher } of sessions) publisher.stop()
  }

  async function publishMore(count: number): Promise<void> {
    const ends = sessions.map(({ publisher }) => publisher.acknowledged + count)
    const isDone = (): boolean => sessions.every(({ publisher }, i) => publisher.acknowledged >= ends[i]!)
    await lab.until(`${count} more messages are acknowledged`, isDone, STEP_MS)
  }

  before(async function () {
    if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
    directory = await mkdtemp(join(tmpdir(), 'grapevine-disks-'))
    for (const nodeId of NODES) disks.set(nodeId, await LoopDisk.create(join(directory, nodeId), DISK_BYTES))
    const wrapperOf = (nodeId: string): string[] => ['env', `GRAPEVINE_NODE__DATA_DIR=${dataDir(nodeId)}`]
    lab = await ClusterLab.start(NODES.length, { sessions: { onStop: 'keep' } }, { wrapperOf })
    await fullyReplicated()
    for (const { nodeId, subscriber, publisher } of sessions) {
      await subscriber.connect(mqtt(nodeId))
      await subscriber.subscribe(`up/${nodeId}`)
      subscriber.leave()
      await publisher.start(mqtt(nodeId), { isPaced: false })
      await lab.until(`${nodeId} has its backlog`, () => publisher.acknowledged >= BACKLOG_COUNT, STEP_MS)
      publisher.stop()
    }
    await fullyReplicated()
  })

  afterEach(function () {
    if (this.currentTest?.state === 'failed') console.error(lab.output)
    const waits = sessions.map(({ publisher }) => Math.round(publisher.takeLongestWaitMs()))
    console.log(`      longest wait for a PUBACK, by session: ${waits.join(', ')} ms`)
  })

  after(async () => {
    for (const { publisher, subscriber } of sessions) {
      publisher.stop()
      subscriber.leave()
    }
    await (lab as ClusterLab | undefined)?.close()
    for (const disk of disks.values()) await disk.remove()
    if (disks.size > 0) await rm(directory, { recursive: true })
  })

  it('restart one after the other, each as soon as the previous one is ready', async () => {
    for (const { publisher } of sessions) publisher.takeLongestWaitMs()
    for (const [index, nodeId] of NODES.entries())
      await underLoad(NODES[(index + 2) % NODES.length]!, async () => {
        assert.equal(await lab.stop(nodeId), 0)
        await start(nodeId)
      })
    await fullyReplicated()
  })

  it('start again after a power cut of all machines', async () => {
    await underLoad('n0', async () => {
      for (const nodeId of NODES) lab.pause(nodeId)
      for (const disk of disks.values()) await disk.cutPower()
      await Promise.all([lab.killEtcd(), ...NODES.map(nodeId => lab.kill(nodeId))])
    })
    for (const disk of disks.values()) await disk.restorePower()
    await lab.startEtcd()
    await Promise.all(NODES.map(start))
    await fullyReplicated()
  })

  it('replace a machine that is destroyed while another one is restarting', async () => {
    await underLoad('n2', async () => {
      assert.equal(await lab.stop('n0'), 0)
      await publishMore(300)
      await lab.kill('n1')
      await rm(dataDir('n1'), { recursive: true })
      await start('n0')
      await publishMore(100)
    })
    await start('n1')
  })

  it('deliver every acknowledged message', async () => {
    for (const { subscriber, publisher } of sessions) {
      assert.equal(await subscriber.connect(mqtt('n2'), { consumes: true }), true)
      await subscriber.receivedBelow(publisher.acknowledged)
      subscriber.leave()
    }
  })
})
