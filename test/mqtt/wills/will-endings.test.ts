/** Every way in which a connection ends, for every kind of session, in every situation of the cluster, as MQTT clients see it. */
import assert from 'node:assert/strict'
import { statusOf } from '../../../sim/checkers/device-status.ts'
import type { ClientProfile } from '../../../sim/clients/client-profile.ts'
import type { SimClient } from '../../../sim/clients/sim-client.ts'
import { type DirectoryEdit, editDirectory } from '../../../sim/world/directory-admin.ts'
import { STORE } from '../../../sim/world/network-conditions.ts'
import { PASSWORD_HASH } from '../../../sim/world/sim-users.ts'
import { ClusterWorld } from '../../node/support/cluster-world.ts'

/** Every device first connects to this node. */
const HOME = 'node-1'
const OTHER = 'node-2'
const OUTAGE_MS = 20_000
/** Outlasts an outage, so that a device that keeps retrying returns within its will delay. */
const DELAY_SECONDS = 40
/** Time for a will delay that begins only after an outage. */
const SETTLE_MS = OUTAGE_MS + DELAY_SECONDS * 1000 + 10_000

const SESSIONS = {
  clean: { cleanStart: true, expirySeconds: 0 },
  persistent: { cleanStart: false, expirySeconds: 3600 },
  expiring: { cleanStart: false, expirySeconds: 5 },
}

interface Ending {
  /** What the device does just before the situation begins. */
  readonly before?: 'drop' | 'disconnect'
  /** True if the device drops its connection just after the situation has begun. */
  readonly dropsDuring?: true
  /** When the client id connects again: as the situation begins, or after the will delay. */
  readonly returns?: 'at once' | 'late'
  readonly hasCleanStart?: true
  /** True if the device's user is disabled, after `before` and ahead of the situation. */
  readonly isRevoked?: true
}

const ENDINGS: Record<string, Ending> = {
  'earlier drop': { before: 'drop' },
  drop: { dropsDuring: true },
  'earlier drop and return': { before: 'drop', returns: 'at once' },
  'drop and return': { dropsDuring: true, returns: 'at once' },
  'drop and late return': { dropsDuring: true, returns: 'late' },
  DISCONNECT: { before: 'disconnect' },
  'DISCONNECT and return': { before: 'disconnect', returns: 'at once' },
  takeover: { returns: 'at once' },
  'takeover with Clean Start': { returns: 'at once', hasCleanStart: true },
  'earlier drop and Clean Start': { before: 'drop', returns: 'at once', hasCleanStart: true },
  revocation: { isRevoked: true },
  'earlier drop and revocation': { before: 'drop', isRevoked: true },
}

interface Situation {
  readonly returnsTo: string
  readonly begin?: (world: ClusterWorld) => void
  /** Default: 1 and 2. */
  readonly replicationFactors?: readonly number[]
}

const SITUATIONS: Record<string, Situation> = {
  'clients return to the same node': { returnsTo: HOME },
  'sessions migrate': { returnsTo: OTHER },
  'claims fail because the new node cannot reach etcd': {
    returnsTo: OTHER,
    begin: ({ conditions, clock }) => {
      conditions.block(OTHER, STORE)
      clock.schedule(OUTAGE_MS, () => conditions.unblock(OTHER, STORE))
    },
  },
  'the node restarts': { returnsTo: HOME, begin: world => world.node(HOME).crash('killed') },
  'the node is down for 20 s': {
    returnsTo: OTHER,
    begin: world => {
      const node = world.node(HOME)
      node.shouldRestart = false
      node.crash('killed')
      world.clock.schedule(OUTAGE_MS, () => {
        node.shouldRestart = true
        node.boot()
      })
    },
  },
  'the node is paused for 20 s': {
    returnsTo: OTHER,
    begin: world => {
      world.node(HOME).stop()
      world.clock.schedule(OUTAGE_MS, () => world.node(HOME).continue(false))
    },
  },
  'the node is permanently lost': {
    returnsTo: OTHER,
    replicationFactors: [2],
    begin: world => {
      world.node(HOME).shouldRestart = false
      world.node(HOME).loseMachine()
    },
  },
  'all nodes restart': {
    returnsTo: OTHER,
    begin: ({ nodes }) => nodes.forEach(node => node.crash('killed')),
  },
}

interface Device {
  readonly ending: Ending
  readonly client: SimClient
}

function createDevices(world: ClusterWorld): Device[] {
  return Object.entries(ENDINGS).flatMap(([name, ending]) =>
    Object.entries(SESSIONS).flatMap(([session, profile]) =>
      [0, DELAY_SECONDS].map(willDelaySeconds => {
        const clientId = `${name}, ${session}, delay ${willDelaySeconds}`
        const username = ending.isRevoked && 'revoked'
        const statusTopic = `status/${clientId}`
        return {
          ending,
          client: world.client(clientId, HOME, { ...profile, willDelaySeconds, username, statusTopic }),
        }
      }),
    ),
  )
}

/** A will is due when its delay or its session ends, whichever is first [MQTT-3.1.2-8]. */
function delayMsOf({ willDelaySeconds = 0, expirySeconds }: ClientProfile): number {
  return Math.min(willDelaySeconds, expirySeconds) * 1000
}

function isWillExpected({ ending, client: { profile } }: Device, isResumed: boolean): boolean {
  const isDelayed = delayMsOf(profile) > 0
  if (ending.before === 'disconnect') return false
  if (ending.isRevoked) return ending.before === 'drop' && !isDelayed
  return !(isDelayed && ending.returns === 'at once' && isResumed)
}

async function edit(world: ClusterWorld, change: DirectoryEdit): Promise<void> {
  await Promise.all([editDirectory(world.node('node-0'), change), world.clock.advance(500)])
}

async function run(world: ClusterWorld, devices: readonly Device[], situation: Situation): Promise<void> {
  const { clock } = world
  const reconnect = (when: Ending['returns']): void => {
    for (const { ending, client } of devices.filter(device => device.ending.returns === when)) {
      const { profile } = client
      const cleanStart = ending.hasCleanStart ?? profile.cleanStart
      world.client(profile.clientId, situation.returnsTo, { ...profile, cleanStart }).connect()
    }
  }
  await edit(world, ({ users }) => users.put('revoked', { passwordHash: PASSWORD_HASH, superuser: true }, {}))
  const watcher = await world.connect('watcher', 'node-0')
  watcher.subscribe({ filter: 'status/+', qos: 2, barrier: 'all' })
  await clock.advance(500)
  for (const { client } of devices) client.connect()
  await clock.advance(1000)

  for (const { ending, client } of devices) {
    client.disableReconnect()
    if (ending.before === 'drop') client.dropConnection(false)
    if (ending.before === 'disconnect') client.disconnect()
  }
  await clock.advance(500)
  await edit(world, ({ users }) => users.put('revoked', { disabled: true }, { isPatch: true }))

  situation.begin?.(world)
  for (const { ending, client } of devices) if (ending.dropsDuring) client.dropConnection(false)
  reconnect('at once')
  await clock.advance(SETTLE_MS)
  reconnect('late')
  await clock.advance(5000)
}

/** Describes each difference between what the clients saw of the device and what MQTT requires. */
function* problemsOf(
  { history }: ClusterWorld,
  device: Device,
  readers: readonly string[],
): Iterable<string> {
  const {
    ending,
    client: { profile },
  } = device
  const [first, ...later] = history.connections.filter(({ clientId }) => clientId === profile.clientId)
  const accepted = later.filter(({ reasonCode }) => reasonCode === 0)
  const receivedBy = (subscriber: string) =>
    history.deliveries.filter(
      ({ clientId, topic, isRetransmission }) =>
        clientId === subscriber && topic === profile.statusTopic && !isRetransmission,
    )

  const expected = ['online']
  if (isWillExpected(device, accepted[0]?.sessionPresent === true)) expected.push('offline')
  if (ending.returns !== undefined) expected.push('online')
  const live = receivedBy('watcher')
  if (live.map(({ payload }) => statusOf(payload)).join() !== expected.join()) {
    const seen = live.map(({ payload, atMs }) => `${statusOf(payload)} at ${Math.round(atMs)}`)
    yield `expected ${expected.join(', ')}; received ${seen.join(', ')}`
  }

  const will = live.find(({ payload }) => payload === first?.will?.payload)
  if (will === undefined && expected.includes('offline')) yield 'the will of the first connection is missing'
  if (will !== undefined && !ending.hasCleanStart) {
    const afterMs = Math.round(will.atMs - (first?.connackMs ?? 0))
    const delayMs = delayMsOf(profile)
    if (afterMs < delayMs || afterMs > delayMs + OUTAGE_MS + 10_000)
      yield `the will came ${afterMs} ms after CONNACK`
  }

  const retained = readers.map(reader => statusOf(receivedBy(reader)[0]?.payload))
  if (retained.some(status => status !== expected.at(-1))) yield `the nodes retain ${retained.join(', ')}`
}

describe('[MQTT-3.1.2-8] [MQTT-3.1.2-10] [MQTT-3.1.3-9] A will is published only if due, once, and before its client’s next message', () => {
  for (const [name, situation] of Object.entries(SITUATIONS)) {
    for (const replicationFactor of situation.replicationFactors ?? [1, 2]) {
      it(`when ${name}, at replication factor ${replicationFactor}`, async () => {
        const world = await ClusterWorld.start(replicationFactor, {
          users: { acls: [] },
          onUnavailable: 'close',
        })
        const devices = createDevices(world)
        await run(world, devices, situation)

        const readers = world.nodes.filter(({ isRunning }) => isRunning).map(({ nodeId }) => nodeId)
        for (const nodeId of readers) await world.subscribe(nodeId, nodeId, 'status/+')
        const problems = devices.flatMap(device =>
          Array.from(
            problemsOf(world, device, readers),
            problem => `${device.client.profile.clientId}: ${problem}`,
          ),
        )
        assert.deepEqual(world.uncaughtErrors, [])
        if (problems.length > 0) throw new Error(problems.join('\n'))
      })
    }
  }
})
