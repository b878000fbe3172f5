import assert from 'node:assert/strict'
import { availableParallelism } from 'node:os'
import type { ChaosOptions, ChaosResult } from '../../sim/chaos/chaos-run.ts'
import type { FaultScene } from './support/fault-scenes.ts'
import type { PlantedBug } from './support/planted-bugs.ts'
import { simulate, simulateEach } from './support/test-simulations.ts'

/** Only ends a simulation that hangs. The runs use virtual time, so a busy machine must not fail them. */
const TIMEOUT_MS = 15 * 60_000

/** Each row is a bug, a seed that triggers it, and the checker that must report it. Disabled fencing is tested in fencing.test.ts. */
const cases: readonly (readonly [bug: PlantedBug, seed: number, checker: string])[] = [
  ['disks lose committed writes', 18, 'acknowledged-means-kept'],
  ['messages to other nodes are acknowledged and not sent', 2, 'acknowledged-means-kept'],
  ['messages are fabricated', 2, 'no-phantoms'],
  ['a QoS 2 message is delivered twice', 2, 'exactly-once'],
  ['a QoS 1 message is delivered twice', 2, 'duplicates'],
  ['a message is overtaken by later ones', 2, 'order'],
  ['a later CONNECT does not close the old connection', 2, 'last-connect-wins'],
  ['sessions are not resumed', 2, 'session-present'],
  ['UNSUBSCRIBE does nothing', 2, 'unsuback-stops'],
  ['retained messages of other nodes are ignored', 2, 'retained-converges'],
  ['retained payloads on other nodes are not fetched', 2, 'retained-converges'],
  ['wills are never published', 2, 'wills'],
  ['shared groups receive nothing', 2, 'shared-groups'],
  ['orphaned shared-subscription messages are dropped', 3, 'shared-groups'],
  ['Receive Maximum is ignored', 3, 'flow-control'],
  ['expiry intervals are ignored', 8, 'expiry'],
  ['a lost lease goes unnoticed', 8, 'registered'],
  ['a fenced node never resumes', 1, 'comes-to-rest'],
  ['disk corruption goes unnoticed', 27, 'damage-detected'],
  ['migrated sessions stay on the old owner', 2, 'back-to-baseline'],
  ['production code throws', 2, 'comes-to-rest'],
]

/** Bugs whose violation text must also match a pattern, so that an unrelated violation cannot make their tests pass. */
const complaints: readonly (readonly [checker: string, bug: PlantedBug, complaint: RegExp])[] = [
  ['work-is-done', 'rejected queue messages are treated as completed', /was never completed in /],
  ['work-is-done', 'a message of a queue goes to two consumers', /although nothing had failed/],
  [
    'work-is-done',
    'keys of an ordered queue are ignored',
    /although .* on the same topic, .* was not completed/,
  ],
  [
    'work-is-done',
    'several nodes deliver from one queue',
    /node-. and node-. .*deliver from the same queue /,
  ],
  ['work-is-done', 'disks lose committed writes', /was never completed in /],
  ['revocation-holds', 'queue consumers are authorized only when they attach', /^user-queue .* \(role /],
  ['tenants-isolated', 'root clients bypass the ACL', /of acme received publisher-/],
  ['connectors-deliver', 'a connector loses messages', /never arrived/],
  ['connectors-deliver', 'a connector reorders messages', /first arrived after/],
  ['wills', 'a DISCONNECT is treated as a lost connection', /arrived though the broker read the DISCONNECT/],
  [
    'wills',
    'a will is published although its client reconnected',
    /arrived though the client .* reconnected/,
  ],
  ['wills', 'wills are published 25 minutes late', /had not arrived by/],
  [
    'shared-groups',
    'two members of a group receive one message',
    /members of one group, although nothing had failed/,
  ],
]

/** Bugs that need scripted faults. Each pattern must match a violation, written as `<checker>: <detail>`. */
const scripted: readonly (readonly [bug: PlantedBug, scene: FaultScene, ...complaints: RegExp[]])[] = [
  [
    'sessions never expire',
    'a client returns after its session has expired',
    /^session-present: .* Present 1, though its session had ended/m,
  ],
  [
    'DISCONNECT with expiry 0 keeps the session',
    'a client ends its session and returns',
    /^session-present: .* Present 1, though its session had ended/m,
  ],
  [
    'a session is discarded after a failover',
    'a CONNECT goes unanswered, and the client is later failed over',
    /^session-present: .* Present 0, though a session existed/m,
  ],
  [
    'a replicated node trusts its lease for 10 s',
    'a node is paused for five seconds',
    /^fences-itself: node-0.* sent puback/m,
  ],
  [
    'a promoted replica never fences itself',
    'a promoted replica is partitioned',
    /^fences-itself: node-0.* acted as a promoted replica/m,
  ],
  [
    'a partitioned node acknowledges after its peer leases end',
    'a node runs on peer leases and then loses its peers',
    /^fences-itself: node-0.* sent puback .* no peer lease/m,
  ],
  [
    'a suspended node sends SUBACK and QoS 1 deliveries',
    'a node runs on peer leases and then loses its peers',
    /^fences-itself: node-0.* sent suback/m,
    /^fences-itself: node-0.* sent a QoS 1 message/m,
  ],
  [
    'the will of a failed node is discarded although its session ended',
    'the client of a failed node starts clean and then resumes',
    /^wills: .* had not arrived/m,
  ],
  [
    'a DISCONNECT is treated as a lost connection',
    'a client disconnects shortly before overlapping faults',
    /^wills: .* arrived though the broker read the DISCONNECT/m,
  ],
  [
    'offline group members are treated as connected',
    'one of two group members is offline',
    /^shared-groups: .* though .* of the same group was connected/m,
  ],
  [
    'a returning node keeps retained messages that were deleted',
    'a node returns after the tombstone of a deletion has expired',
    /^retained-survives: k\/1 is writer-1 .* although the deletion/m,
  ],
  [
    'a failed store’s discarded writes are acknowledged',
    'a write fails while messages arrive for an offline session',
    /^acknowledged-means-kept: late-1 .* never reached sub/m,
  ],
]

/** Bugs that need the retained workload, each with the faults of its seed that expose it. */
const retainedCases: readonly (readonly [
  bug: PlantedBug,
  seed: number,
  keptFaults: number[],
  checker: string,
])[] = [
  ['a node discards its retained messages at startup', 12, [1], 'retained-survives'],
  ['a retained update at the limit is acknowledged and not stored', 3, [], 'retained-survives'],
  ['stored retained messages ignore live ones', 2, [], 'retained-order'],
  ['a stored write is not repeated after an older one', 2, [], 'last-value'],
]

/** Bugs that need a machine fault, each with the index of that fault in its seed. */
const diskCases: readonly (readonly [bug: PlantedBug, seed: number, fault: number])[] = [
  ['a node that lost its log tail overwrites its replica', 159, 1],
  ['a node with an older disk overwrites its replica', 14, 2],
]

const smallDisks = { nodes: 3, minutes: 1, isRoaming: true, replicationFactor: 2, hasSmallDisks: true }

/** Bugs that need small disks, but no fault. */
const backlogCases: readonly (readonly [
  checker: string,
  bug: PlantedBug,
  complaint: RegExp,
  seed?: number,
])[] = [
  [
    'disk-share',
    'a session drops messages at half of its share',
    /never reached abandoned, which held [1-9]/,
  ],
  [
    'disk-share',
    'a session at its share drops its oldest messages',
    // It keeps only what was in flight when its client left.
    /never reached abandoned, which held \d{1,4} /,
    3,
  ],
  ['work-is-done', 'a queue drops messages at its share', /was never completed in bulk/],
  ['disk-share', 'a queue drops messages at its share', /^connector export: .* never arrived/],
  ['disk-share', 'a session at its share refuses its publishers', /\(log\/1\) was refused/],
  ['disk-share', 'a queue still refuses its publishers when it has room', /\(bulk\/\d\) was refused/, 9],
]

/** Bugs that need the loss workload. */
const lossCases: readonly (readonly [bug: PlantedBug, seed: number, complaint: RegExp])[] = [
  [
    'a message that is too large is dropped silently',
    2,
    /never reached small-q\d, and no broker reported that/,
  ],
  ['losses are counted twice', 2, /^the records of .* claim \d+ losses/],
  ['unacknowledged messages are reported as never sent', 2, /was reported as lost .* got it/],
  [
    'loss records do not survive a restart or failover',
    1,
    /missed \d+ acknowledged messages, but its records/,
  ],
]

interface Planted {
  readonly bug: PlantedBug
  readonly options: ChaosOptions
  readonly checker: string
  readonly complaint?: RegExp
}

const planted: readonly Planted[] = [
  ...cases.map(([bug, seed, checker]) => ({
    bug,
    options: { seed, nodes: 3, minutes: 1, isRoaming: false },
    checker,
  })),
  ...retainedCases.map(([bug, seed, keptFaults, checker]) => ({
    bug,
    options: {
      seed,
      nodes: 3,
      minutes: keptFaults.length === 0 ? 1 : 2,
      isRoaming: false,
      hasRetained: true,
      keptFaults,
    },
    checker,
  })),
  ...diskCases.map(([bug, seed, fault]) => ({
    bug,
    options: {
      seed,
      nodes: 3,
      minutes: 0.5,
      isRoaming: false,
      replicationFactor: 2,
      hasMachineFaults: true,
      keptFaults: [fault],
    },
    checker: 'acknowledged-means-kept',
  })),
  ...lossCases.map(([bug, seed, complaint]) => ({
    bug,
    options: { seed, nodes: 3, minutes: 1, isRoaming: true, replicationFactor: 2, hasLosses: true },
    checker: 'losses-recorded',
    complaint,
  })),
  ...backlogCases.map(([checker, bug, complaint, seed = 1]) => ({
    bug,
    options: { ...smallDisks, seed, keptFaults: [] },
    checker,
    complaint,
  })),
  // The only fault of this seed is the long partition.
  {
    bug: 'an outbox drops messages at its share',
    options: { ...smallDisks, seed: 2 },
    checker: 'acknowledged-means-kept',
  },
  ...complaints.map(([checker, bug, complaint]) => ({
    bug,
    options: optionsFor(checker, bug),
    checker,
    complaint,
  })),
]

/** Of the bugs in `complaints`, only the disk bug needs faults. The others run without, because faults excuse some violations. */
function optionsFor(checker: string, bug: PlantedBug): ChaosOptions {
  const keptFaults = bug === 'disks lose committed writes' ? undefined : []
  if (checker === 'work-is-done')
    return { seed: 18, nodes: 3, minutes: 1, isRoaming: true, hasQueues: true, keptFaults }
  if (checker === 'connectors-deliver')
    return { seed: 1, nodes: 3, minutes: 1, isRoaming: true, hasConnectors: true, keptFaults }
  if (checker === 'revocation-holds' || checker === 'tenants-isolated')
    return { seed: 1, nodes: 3, minutes: 1, isRoaming: true, hasUsers: true, keptFaults }
  return { seed: 2, nodes: 3, minutes: 1, isRoaming: false, keptFaults }
}

describe('A bug planted in a simulated cluster is found', function () {
  this.timeout(TIMEOUT_MS)
  const ending = new AbortController()
  let results: readonly Promise<ChaosResult>[]

  before(() => {
    const asked = planted.map(({ options, bug }) => ({ kind: 'planted-bug' as const, options, bug }))
    results = simulateEach(asked, availableParallelism(), ending.signal)
  })
  after(() => ending.abort())

  planted.forEach(({ bug, checker, complaint }, index) => {
    const how = complaint === undefined ? '' : ', with the expected violation'
    it(`by the ${checker} checker when ${bug}${how}`, async () => {
      const { violations = [] } = (await results[index]) ?? {}
      assert.ok(
        violations.some(found => found.checker === checker && (complaint?.test(found.detail) ?? true)),
        violations.map(found => `${found.checker}: ${found.detail}`).join('\n'),
      )
    })
  })
})

describe('A scene with scripted faults', function () {
  this.timeout(TIMEOUT_MS)

  for (const [bug, scene, ...patterns] of scripted) {
    it(`passes the checkers, but not when ${bug}`, async () => {
      assert.deepEqual((await simulate({ kind: 'fault-scene', scene })).violations, [])
      const { violations } = await simulate({ kind: 'fault-scene', scene, bug })
      const found = violations.map(({ checker, detail }) => `${checker}: ${detail}`).join('\n')
      for (const pattern of patterns) assert.match(found, pattern)
    })
  }
})
