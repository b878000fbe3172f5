/** The literals in this file are what release 0.5.0 stores and sends. Renaming a field must not change them. */
import assert from 'node:assert/strict'
import { archiveWrites } from '../../coordination/members/former-members.ts'
import { coordinationKeys } from '../../coordination/records/keys.ts'
import { decodeReplicaRecord, encodeReplicaRecord } from '../../coordination/records/replica-record.ts'
import { decodeMember, encodeMember } from '../../coordination/records/member-record.ts'
import type { QueueDeclaration, QueueFrame } from '../../core/ports/queues.ts'
import type { DepartureMark, SessionRecord, TailMark } from '../../core/ports/storage/session-journal.ts'
import { QueueChannel } from '../../src/queues/consumers/queue-channel.ts'
import { queueSetting } from '../../src/queues/queue-setting.ts'
import { BODY_AT, bodyEnd } from '../../src/storage/record-seal.ts'
import { decodeSession, encodeSession } from '../../src/storage/session-record-codec.ts'

const QUEUE_FIELDS = `
  "name": "jobs", "id": "q2", "former": ["q1"], "filters": ["a/#"], "maxBytes": 1, "streamOnly": true, "usage": "dead-letters", "maxAgeMs": 2, "inflightMax": 3, "answerMs": 4,
  "attemptsMax": 5, "deliveriesMax": 6, "ackTopics": true, "ordered": true, "deadLetters": "dead", "partitions": 7,
  "formerRemoteFilters": ["b"], "revision": 8, "growth": 9, "older": {"partitions": 2, "growth": 1, "open": [0], "kept": [0, 1]},
  "fileHistory": {"versions": ["v"], "applied": [{"name": "jobs", "fingerprint": "v"}]},
  "startedTopics": ["k/g/t"], "resizeId": "r", "retired": {"done": 1, "refused": 2, "deadLetters": 3, "dropped": 4, "expired": 5}`

const SESSION_JSON = `{
  "username": "u", "grant": {"username": "g", "rules": "any"}, "stamp": "s", "unsentFrom": 16,
  "login": {"key": "k", "isFileUser": true, "remote": "r", "claimedUsername": "n"}, "suspended": ["h"],
  "discard": {"reason": "session-expired", "sentBelow": 17, "isTotal": true},
  "departure": {"to": "b", "nextPosition": 3, "restTo": 4, "isGiven": true, "isWithdrawn": true},
  "tails": [{
    "from": "a", "token": {"epoch": 1, "revision": 2}, "position": 5, "restTo": 6, "isLoose": true, "isPassed": true, "owing": ["c"],
    "heldAt": 7, "seen": [{"incarnation": 1, "number": 8}]
  }],
  "floors": [{"incarnation": 1, "number": 9}], "beyond": [{"incarnation": 1, "number": 10}],
  "gaps": [{"from": "a", "incarnation": 1, "above": 2, "upTo": 3}], "watermarkGroup": 11, "hadWills": [{"incarnation": 1, "number": 12}],
  "staged": {"nodeId": "a", "token": {"epoch": 1, "revision": 2}}, "isOver": true, "inflightWindow": 100, "arrivedAfter": 7,
  "queue": {"positionsTo": 13, "looks": [[14, 15]], "declaration": {
    ${QUEUE_FIELDS},
    "connector": {"name": "c", "type": "http"},
    "part": {"of": {${QUEUE_FIELDS}}, "label": "9.0", "index": 0, "count": 7, "growth": 9, "from": 9, "to": 10, "isHeld": true, "isOver": false}
  }}
}`

const queue: Required<Omit<QueueDeclaration, 'connector' | 'part'>> = {
  name: 'jobs',
  id: 'q2',
  former: ['q1'],
  filters: ['a/#'],
  maxBytes: 1,
  streamOnly: true,
  usage: 'dead-letters',
  maxAgeMs: 2,
  inflightMax: 3,
  ackTimeoutMs: 4,
  attemptsMax: 5,
  deliveriesMax: 6,
  ackTopics: true,
  ordered: true,
  deadLetters: 'dead',
  partitions: 7,
  formerRemoteFilters: ['b'],
  startedTopics: ['k/g/t'],
  fileHistory: { versions: ['v'], applied: [{ name: 'jobs', fingerprint: 'v' }] },
  revision: 8,
  resizeNumber: 9,
  resizeId: 'r',
  older: { partitions: 2, resizeNumber: 1, open: [0], kept: [0, 1] },
  retired: { done: 1, refused: 2, deadLetters: 3, dropped: 4, expired: 5 },
}
const token = { epoch: 1, revision: 2 }
const ids = (number: number) => [{ incarnation: 1, number }]
const departure: Required<DepartureMark> = {
  to: 'b',
  nextPosition: 3,
  restTo: 4,
  isHandedOver: true,
  isWithdrawn: true,
}
const tail: Required<TailMark> = {
  from: 'a',
  token,
  position: 5,
  restTo: 6,
  ignoresWatermarks: true,
  isPassed: true,
  unflushedNodes: ['c'],
  heldAt: 7,
  seen: ids(8),
}
const session: Required<Omit<SessionRecord, 'mayBeCapped' | 'isUnannounced'>> = {
  clientId: 'c',
  token,
  expiryIntervalSeconds: 60,
  disconnectedAtMs: 1000,
  username: 'u',
  grant: { username: 'g', rules: 'any' },
  stamp: 's',
  suspended: ['h'],
  discard: { reason: 'session-expired', sentBelow: 17, isTotal: true },
  login: { key: 'k', isFileUser: true, remote: 'r', claimedUsername: 'n' },
  departure,
  tails: [tail],
  watermarks: ids(9),
  beyond: ids(10),
  gaps: [{ from: 'a', incarnation: 1, above: 2, upTo: 3 }],
  watermarkGroup: 11,
  hadWills: ids(12),
  unsentFrom: 16,
  inflightWindow: 100,
  arrivedAfter: 7,
  queue: {
    positionsTo: 13,
    looks: [[14, 15]],
    declaration: {
      ...queue,
      connector: { name: 'c', type: 'http' } as QueueDeclaration['connector'],
      part: {
        of: queue,
        label: '9.0',
        index: 0,
        count: 7,
        resizeNumber: 9,
        from: 9,
        to: 10,
        isHeld: true,
        isOver: false,
      },
    },
  },
}

function assertJson(bytes: Uint8Array, expected: string): void {
  assert.deepEqual(JSON.parse(Buffer.from(bytes).toString()), JSON.parse(expected))
}

describe('the released JSON keys', () => {
  it('are kept in a session record with every field', () => {
    const marks = { staged: { nodeId: 'a', token }, isOver: true } as const
    const bytes = Buffer.from(encodeSession('key', session, marks))
    const jsonAt = bytes.indexOf('{')
    assert.equal(
      bytes.toString('hex', BODY_AT, jsonAt),
      '033ff000000000000040000000000000000000003c408f400000000000',
    )
    assertJson(bytes.subarray(jsonAt, bodyEnd(bytes)), SESSION_JSON)
    assert.deepEqual(decodeSession('key', bytes, 'c'), { session, ...marks })
  })

  it('are kept in a queue declaration, as are the keys of a newer release', () => {
    const declaration = { ...queue, future: 1 }
    const bytes = queueSetting.encode(declaration)
    assertJson(bytes, `{"name": "jobs", "partitioned": {${QUEUE_FIELDS}, "future": 1}}`)
    assert.deepEqual(queueSetting.decode(bytes, 'jobs'), declaration)
  })

  it('are kept in a member record', () => {
    const json = `{"peerId": "p", "addresses": [], "state": "ready", "version": "0.5.0", "mqttAddress": "m", "adminUrl": "u",
      "startedAtMs": 1, "routedGrowth": 2, "wantsThreeCopies": true, "copy": {"at": "b"}, "standIn": "c"}`
    const { nodeId: _, incarnation: __, ...description } = decodeMember('a', 1, Buffer.from(json))!
    assert.partialDeepStrictEqual(description, {
      routedResizeNumber: 2,
      hasReplicationFactorThree: true,
      replica: { at: 'b' },
      promotedReplica: 'c',
    })
    assertJson(encodeMember(description), json)
  })

  it('are kept in a replica record, and in the record of a former member', () => {
    const json = `{"nonce": "n", "epoch": 1, "generation": 2, "disks": ["d"], "standIn": "b", "copies": [{"nodeId": "c", "name": "r"}]}`
    const record = decodeReplicaRecord({ value: Buffer.from(json) })!
    assert.deepEqual([record.promotedReplica, record.replicas], ['b', [{ nodeId: 'c', name: 'r' }]])
    assertJson(encodeReplicaRecord(record), json)

    const last = { incarnation: 3, isForgotten: true, protocolLevel: 4 }
    const [put] = archiveWrites(coordinationKeys('test'), 'a', last, record)
    assert.ok(put?.type === 'put')
    assertJson(
      put.value,
      `{"incarnation": 3, "isForgotten": true, "protocolLevel": 4, "replicas": {"epoch": 1, "generation": 2, "disks": ["d"], "standIn": "b"}}`,
    )
  })

  it('are kept in a frame for a queue consumer', () => {
    let sent: Uint8Array = Uint8Array.of()
    let receive: ((from: object, bytes: Uint8Array) => void) | undefined
    const links = new QueueChannel({
      channel: {
        onBytes: (_: number, listener: typeof receive) => (receive = listener),
        sendBytes: (_: string, bytes: Uint8Array) => (sent = bytes),
      },
      transport: { isUp: () => true },
      clock: { defer: (run: () => void) => run() },
    } as never)
    const publication = {
      topic: 't',
      qos: 1,
      retain: false,
      publisher: 'p',
      resizeNumber: 2,
      payload: Uint8Array.of(),
      properties: undefined,
      expiresAtMs: 3,
    } as const
    const frame: QueueFrame = {
      type: 'give',
      attachmentId: 1,
      queueId: 'q',
      position: 4,
      attempt: 5,
      publication,
    }
    links.send('b', frame)
    assertJson(
      sent.subarray(9),
      `{"frame": {"type": "give", "taker": 1, "queueId": "q", "position": 4, "attempt": 5},
        "publication": {"topic": "t", "qos": 1, "retain": false, "publisher": "p", "growth": 2, "expiresAtMs": 3, "propertiesBytes": 0}}`,
    )

    const received: QueueFrame[] = []
    links.onFrame((_, one) => received.push(one))
    receive?.({ nodeId: 'a' }, sent.subarray(1))
    assert.deepEqual(received, [frame])
  })
})
