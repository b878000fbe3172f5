import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { limits } from '../../../core/limits.ts'
import type { MessageId } from '../../../core/publication.ts'
import { isReplicated } from '../../../src/storage/replication/replicated-keys.ts'
import { decodeSession } from '../../../src/storage/session-record-codec.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'
import { advanceUntil, brokerOf } from '../../regressions/support.ts'
import { SessionHistory } from '../../../src/mqtt/migration/session-history.ts'

/** 320 members before and after a rolling restart, and a promoted replica of each. */
const ORIGINS = Array.from({ length: 3 * 320 }, (_, index) => 10_000_000 + index)
const FIRST = 10_000_000

/** Hands a node a QoS 2 message from a member outside the simulation. */
function forward(world: ClusterWorld, nodeId: string, topic: string, id: MessageId): void {
  const message = { topic, payload: Buffer.from('x'), retain: false, publisher: '', id }
  brokerOf(world.node(nodeId)).parts.localRouter.deliverOnce(
    { ...message, qos: 2, properties: undefined, expiresAtMs: undefined },
    id,
    { nodeId: 'origin', incarnation: id.incarnation },
  )
}

/**
 * Migrates a session from node-0 to node-1. Of each origin's messages, number 1 has reached only node-0, and number 2 only node-1. The
 * session must therefore drop a retransmission of the first, and receive one of the second.
 */
async function migrated(origins = [FIRST], replicationFactor = 1) {
  const world = await ClusterWorld.start(replicationFactor)
  const device = await world.subscribe('device', 'node-0', 'commands')
  device.disconnect()
  for (const incarnation of origins) {
    forward(world, 'node-0', 'other', { incarnation, number: 1 })
    forward(world, 'node-1', 'other', { incarnation, number: 2 })
  }
  const visit = async (nodeId: string): Promise<void> => {
    device.connect(nodeId)
    await advanceUntil(world, () => device.isConnected && world.holdersOf('device').join() === nodeId)
    device.disconnect()
    await world.clock.advance(200)
  }
  /** Sends that message of every origin again, and returns how many of them the session has queued. */
  const retransmit = (nodeId: string, number: number, from = origins): number => {
    const session = brokerOf(world.node(nodeId)).mqtt.sessions.held.get('device') ?? assert.fail()
    const before = session.queuedCount
    for (const incarnation of from) forward(world, nodeId, 'commands', { incarnation, number })
    return session.queuedCount - before
  }
  const owner = world.node('node-1')
  const restart = async (): Promise<void> => {
    await world.clock.advance(200)
    owner.crash('killed by the test')
    await advanceUntil(world, () => owner.isReady)
  }
  const archiveKeys = () =>
    [...owner.disk.entries.keys()].filter(key => /^seen-(watermarks|ceilings)/.test(key))
  await visit('node-1')
  return { world, device, owner, visit, retransmit, restart, archiveKeys }
}

function nodesThatLoggedLimit({ trace }: ClusterWorld): (string | undefined)[] {
  return trace.lines
    .filter(line => line.includes('session.watermarks-full'))
    .map(line => /node-\d/.exec(line)?.[0])
}

describe('The watermarks of a migrated session', () => {
  it('are not replicated again when the client reconnects, before or after a restart', async () => {
    const { owner, visit, restart } = await migrated(ORIGINS)
    let bytes = 0
    const apply = owner.disk.apply.bind(owner.disk)
    owner.disk.apply = batch => {
      for (const row of batch)
        if (isReplicated(row.key)) bytes += row.key.length + (row.type === 'put' ? row.value.length : 0)
      apply(batch)
    }
    await visit('node-1')
    assert.ok(bytes > 0 && bytes < 500, `${bytes} bytes`)
    await restart()
    bytes = 0
    await visit('node-1')
    assert.ok(bytes > 0 && bytes < 500, `${bytes} bytes after the restart`)
  })

  it('drop a duplicate and admit a missed message once, across restarts', async () => {
    const { retransmit, restart } = await migrated()
    await restart()
    assert.deepEqual(
      [1, 2, 2, 3].map(number => retransmit('node-1', number)),
      [0, 1, 0, 1],
    )
    await restart()
    assert.deepEqual(
      [1, 2].map(number => retransmit('node-1', number)),
      [0, 0],
    )
  })

  it('cover 960 incarnations and their gaps after two migrations', async () => {
    const { world, visit, retransmit } = await migrated(ORIGINS)
    await visit('node-2')
    assert.equal(retransmit('node-2', 1), 0)
    assert.equal(retransmit('node-2', 2), ORIGINS.length)
    assert.deepEqual(nodesThatLoggedLimit(world), [])
  })

  it('keep the most recent incarnations at their limit, which each node logs once', async () => {
    const origins = Array.from({ length: limits.watermarksMax + 1 }, (_, index) => FIRST + index)
    const { world, visit, retransmit } = await migrated(origins)
    await visit('node-0')
    await visit('node-2')
    assert.deepEqual(nodesThatLoggedLimit(world), ['node-0', 'node-1'])
    assert.equal(retransmit('node-2', 1, origins.slice(-ORIGINS.length)), 0)
  })

  it('survive the loss of the owner', async () => {
    const { world, owner, visit, retransmit } = await migrated([FIRST], 2)
    owner.shouldRestart = false
    owner.loseMachine()
    await advanceUntil(world, () => world.holdersOf('device').length > 0)
    await visit('node-2')
    assert.deepEqual(
      [1, 2].map(number => retransmit('node-2', number)),
      [0, 1],
    )
  })

  for (const part of ['key', 'value'] as const)
    it(`are repaired from the replica before the next migration if their ${part} is damaged`, async () => {
      const { owner, visit, retransmit } = await migrated([FIRST], 2)
      owner.disk.rot('seen-watermarks/device', part)
      await visit('node-2')
      assert.deepEqual(
        [1, 2].map(number => retransmit('node-2', number)),
        [0, 1],
      )
    })

  for (const part of ['key', 'value'] as const) {
    it(`do not block a migration if their ${part} is damaged and there is no replica`, async () => {
      const { owner, visit, retransmit } = await migrated()
      owner.disk.rot('seen-watermarks/device', part)
      await visit('node-2')
      assert.equal(retransmit('node-2', 3), 1)
    })

    it(`still apply after a restart if the ${part} of their group's row is damaged`, async () => {
      const { owner, restart, retransmit } = await migrated()
      owner.disk.rot('seen-ceilings/0', part)
      await restart()
      assert.deepEqual(
        [1, 2].map(number => retransmit('node-1', number)),
        [0, 1],
      )
    })
  }

  it('are recovered from the replica before a restarted node serves, if they are damaged', async () => {
    const { world, owner, restart, retransmit } = await migrated([FIRST], 2)
    owner.disk.rot('seen-watermarks/device', 'value')
    await restart()
    await world.clock.advance(3000)
    const [holder = ''] = world.holdersOf('device')
    assert.deepEqual(
      [1, 2].map(number => retransmit(holder, number)),
      [0, 1],
    )
  })

  it('are deleted when the session leaves', async () => {
    const { visit, archiveKeys } = await migrated()
    assert.equal(archiveKeys().length, 2)
    await visit('node-2')
    assert.deepEqual(archiveKeys(), [])
  })

  it('are archived after a start if they are in the session record, as in release 0.3.0', async () => {
    const archiving = mock.method(SessionHistory.prototype, 'convertWatermarks', () => false)
    const { world, owner, restart, retransmit, archiveKeys } = await migrated().finally(() =>
      archiving.mock.restore(),
    )
    const key = 'session/device/0'
    const stored = () => decodeSession(key, owner.disk.entries.get(key) ?? assert.fail(), 'device').session
    const original = stored()
    assert.deepEqual([original.watermarks, archiveKeys()], [[{ incarnation: FIRST, number: 1 }], []])
    await restart()
    await advanceUntil(world, () => stored().watermarks === undefined, 500)
    assert.equal(retransmit('node-1', 1), 0)
  })
})
