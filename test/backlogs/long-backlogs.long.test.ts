import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { ClusterLab } from '../faults/cluster-lab.ts'
import { replicasInSync } from '../faults/replicas-in-sync.ts'
import { MemoryCgroup } from '../support/memory-cgroup.ts'
import { NetworkLab } from '../support/network-lab.ts'
import { Bystander, NumberedSubscriber, publishNumbers } from './numbered-clients.ts'

const COUNT = Number(process.env['MESSAGES'] ?? 5_000_000)
const MEMORY_MIB = 512
const NODES = ['n0', 'n1', 'n2']
/** The first host of a lab, which runs etcd. */
const RECEIVER = { host: 'etcd', address: '10.77.0.1', port: 19_000 }
const STEP_MS = 3_600_000
const receiverScript = fileURLToPath(new URL('numbered-receiver.ts', import.meta.url))

describe(`backlogs of ${COUNT} messages on nodes with ${MEMORY_MIB} MiB @soak`, function () {
  this.timeout(STEP_MS)
  this.bail(true)
  let lab: ClusterLab
  const cgroups = new Map<string, MemoryCgroup>()
  let bystanders: Bystander[] = []
  let receiver: ChildProcess | undefined
  const backend = new NumberedSubscriber('backend', 2 * COUNT)
  const member = new NumberedSubscriber('member', 2 * COUNT)

  const mqtt = (nodeId: string): string => lab.node(nodeId).mqtt
  const queuedOn = async (nodeId: string): Promise<number> =>
    (await lab.metric(nodeId, 'grapevine_mqtt_queued_messages')) ?? NaN
  const sinkBacklogOn = async (nodeId: string): Promise<number> =>
    (await lab.metric(nodeId, 'grapevine_connector_backlog_messages{connector="lake",partition="0"}')) ?? 0

  /** Waits until the nodes hold exactly `count` messages, and have replicated them. */
  async function settled(count = 3 * COUNT, nodeIds = NODES): Promise<void> {
    const total = async (): Promise<number> =>
      (await Promise.all(nodeIds.map(queuedOn))).reduce((sum, queued) => sum + queued)
    const isSettled = async (): Promise<boolean> => {
      assert.deepEqual(
        nodeIds.filter(nodeId => !lab.isRunning(nodeId)),
        [],
      )
      return (await total()) === count
    }
    await lab.until(`the nodes hold ${count} messages`, isSettled, STEP_MS)
    await replicasInSync(lab, nodeIds, STEP_MS)
  }

  /** Migrates both sessions without consuming anything. */
  async function visit(nodeId: string): Promise<void> {
    const arePresent = await Promise.all([backend, member].map(client => client.connect(mqtt(nodeId))))
    assert.deepEqual(arePresent, [true, true])
    for (const client of [backend, member]) client.leave()
  }

  async function gatherOn(nodeId: string): Promise<void> {
    await visit(nodeId)
    const hasAll = async (): Promise<boolean> =>
      (await queuedOn(nodeId)) === 2 * COUNT + (await sinkBacklogOn(nodeId))
    await lab.until(`${nodeId} holds both sessions' messages`, hasAll, STEP_MS)
  }

  async function sinkOwner(): Promise<string> {
    const backlogs = await Promise.all(NODES.map(sinkBacklogOn))
    return NODES[backlogs.indexOf(COUNT)]!
  }

  async function start(nodeId: string): Promise<void> {
    lab.launch(nodeId)
    await lab.ready(nodeId, STEP_MS)
  }

  before(async function () {
    if ((await NetworkLab.unavailableReason()) !== undefined) this.skip()
    for (const nodeId of NODES) cgroups.set(nodeId, MemoryCgroup.create(MEMORY_MIB) ?? this.skip())
    const url = `http://${RECEIVER.address}:${RECEIVER.port}`
    const config = {
      sessions: { onStop: 'keep', restartGraceMs: STEP_MS },
      routing: { subackBarrier: 'all', barrierTimeoutMs: 30_000 },
      connectors: [{ name: 'lake', type: 'http', filters: ['up/#'], url }],
    }
    lab = await ClusterLab.start(NODES.length, config, { wrapperOf: nodeId => cgroups.get(nodeId)!.wrapper })
    assert.equal(lab.network.address(RECEIVER.host), RECEIVER.address)
    await replicasInSync(lab, NODES)
    bystanders = NODES.map(nodeId => new Bystander(mqtt(nodeId), `bystander-${nodeId}`))
  })

  afterEach(function () {
    if (this.currentTest?.state === 'failed') console.error(lab.output)
    const pings = bystanders.map(({ longestMs }) => Math.round(longestMs))
    console.log(`      longest ping on each node: ${pings.join(', ')} ms`)
    for (const bystander of bystanders) bystander.longestMs = 0
  })

  after(async () => {
    for (const client of bystanders) client.stop()
    for (const client of [backend, member]) client.leave()
    receiver?.kill()
    await (lab as ClusterLab | undefined)?.close()
    for (const cgroup of cgroups.values()) await cgroup.remove()
  })

  it('are collected by a session, a shared subscription and a sink', async () => {
    for (const [client, filter] of [
      [backend, 'up/#'],
      [member, '$share/ingest/up/#'],
    ] as const) {
      await client.connect(mqtt('n0'))
      await client.subscribe(filter)
      client.leave()
    }
    await publishNumbers(mqtt('n0'), 'up/1', [0, COUNT])
    await settled()
  })

  it('survive a restart', async () => {
    for (const nodeId of new Set(['n0', await sinkOwner()])) {
      assert.equal(await lab.stop(nodeId), 0)
      await start(nodeId)
      await settled()
    }
  })

  it('survive migrations that follow each other at once, and one back to the first node', async () => {
    for (const nodeId of ['n1', 'n2', 'n0']) await visit(nodeId)
    await gatherOn('n0')
    await settled()
  })

  it('survive a drain of their node', async () => {
    for (const nodeId of new Set(['n0', await sinkOwner()])) {
      assert.equal(await lab.grapevine(nodeId, 'drain'), 0)
      await lab.until(`${nodeId} is empty`, async () => (await queuedOn(nodeId)) === 0, STEP_MS)
      assert.equal(await lab.grapevine(nodeId, 'drain', '--cancel'), 0)
      await settled()
    }
  })

  it('survive a failover, and are resynchronized to new replicas', async () => {
    const lost = await sinkOwner()
    await gatherOn(lost)
    await settled()
    await lab.kill(lost)
    await lab.destroyDisk(lost)
    await settled(
      3 * COUNT,
      NODES.filter(nodeId => nodeId !== lost),
    )
    await start(lost)
    await settled()
  })

  it('survive a backup and a restore of the whole cluster', async () => {
    for (const nodeId of NODES) assert.equal(await lab.backUp(nodeId), 0)
    for (const nodeId of NODES) await lab.kill(nodeId)
    await lab.emptyEtcd()
    await lab.startEtcd()
    for (const nodeId of NODES) assert.equal(await lab.restore(nodeId), 0)
    await Promise.all(NODES.map(start))
    await settled()
  })

  it('are delivered completely', async () => {
    const [program, ...args] = [...lab.network.enter(RECEIVER.host), process.execPath, receiverScript]
    receiver = spawn(program, [...args, RECEIVER.address, String(RECEIVER.port), String(2 * COUNT)])
    let sunkCount = 0
    createInterface({ input: receiver.stdout! }).on('line', line => (sunkCount = Number(line)))
    for (const client of [backend, member]) assert.ok(await client.connect(mqtt('n1'), { consumes: true }))
    await Promise.all([backend.received(COUNT), member.received(COUNT)])
    await lab.until('the sink has sent everything', () => sunkCount === COUNT, STEP_MS)
    assert.equal(backend.lateCount, 0)
    await settled(0)
    receiver.kill()
  })

  it('end by Clean Start, deletion and expiry, which passes the shared messages on', async () => {
    for (const client of [backend, member]) client.leave()
    await publishNumbers(mqtt('n1'), 'up/1', [COUNT, 2 * COUNT])
    await settled()
    assert.equal(await backend.connect(mqtt('n1'), { isClean: true }), false)
    assert.equal(await lab.grapevine('n1', 'connectors', 'delete', 'lake'), 0)
    await settled(COUNT)
    const successor = new NumberedSubscriber('successor', 2 * COUNT)
    await successor.connect(mqtt('n2'))
    await successor.subscribe('$share/ingest/up/#')
    successor.leave()
    await member.connect(mqtt('n1'), { expirySeconds: 1 })
    member.leave()
    await lab.until(
      'the session has expired',
      async () => (await lab.metric('n1', 'grapevine_mqtt_sessions_expired_total')) === 1,
    )
    await successor.connect(mqtt('n2'), { consumes: true })
    await successor.received(COUNT)
    await settled(0)
    successor.leave()
  })
})
