/** Sizes of mesh frames and replicated rows in bytes, from the production codecs. */
import type { StoreOperation } from '../../core/ports/storage/store.ts'
import type { Publication } from '../../core/publication.ts'
import { encodeDeltas, EXACT_CHANGE_BYTES, ExactChanges } from '../../gossip/wire/delta-codec.ts'
import { encodeApplied, encodeDigest, encodeStreamedDelta } from '../../gossip/wire/interest-frame-codec.ts'
import { encodePublish } from '../../routing/wire/forward-codec.ts'
import { encodePosition, frameKind } from '../../routing/wire/forward-frames.ts'
import { encodeRetainedFrame, type EncodedEntry } from '../../routing/wire/retained-frame-codec.ts'
import {
  encodeControl,
  encodeOperations,
  encodeState,
} from '../../src/storage/replication/replication-frames.ts'
import { clientPrefix, queuedKey, sessionKey, willKey } from '../../src/storage/session-keys.ts'
import { encodeQueued, encodeSession, encodeWill } from '../../src/storage/session-record-codec.ts'
import { clientName, deviceTopic, WILL_PAYLOAD } from './filter-names.ts'

const incarnation = 123_456_789
const prefix = clientPrefix(clientName(0))
const message: Publication = {
  topic: deviceTopic(0, 'in/1'),
  payload: new Uint8Array(0),
  qos: 1,
  retain: false,
  properties: undefined,
  expiresAtMs: undefined,
  publisher: clientName(0),
  id: { incarnation, number: 1 },
}
const retained = encodePublish({ ...message, retain: true, stamp: { time: 1, origin: 1 } })
const queued = encodeQueued('', { qos: 1, retain: false, subscriptionIdentifiers: [], publication: message })
const session = encodeSession('', {
  token: { epoch: 1, revision: 1 },
  expiryIntervalSeconds: 1,
  disconnectedAtMs: 1,
})
const will = encodeWill('', {
  publication: { ...message, payload: Buffer.from(WILL_PAYLOAD) },
  messageExpirySeconds: undefined,
  delaySeconds: 0,
})

/** The sizes of messages exclude the payload, and that of a delta excludes its changes. */
export const wireBytes = {
  /** Of an MQTT PUBLISH: fixed header, topic and packet identifier. */
  publishHeader: 3 + 2 + message.topic.length + 2,
  forward: encodePublish(message).length,
  /** ACCEPT, FLUSH or FLUSHED. */
  position: encodePosition(frameKind.accept, 1).length,
  retainedForward: retained.length,
  retainedEntry: batchBytes([{ publish: retained }]) - batchBytes([]),
  /** An empty batch and its acknowledgement. */
  retainedBatch: batchBytes([]) + encodeRetainedFrame({ type: 'batchAck', time: 1 }).length,
  delta: deltaBytes(),
  applied: encodeApplied(incarnation, 1).length,
  digest: encodeDigest({
    incarnation,
    sequence: 1,
    generation: 1,
    bits: 20,
    exactCount: 0,
    exactChecksum: 0,
    patternCount: 0,
    patternChecksum: 0,
  }).length,
  /** An empty group, the replica host's confirmation, and the heartbeat that reports the local commit. */
  commit:
    groupBytes() +
    encodeState({ name: '0'.repeat(16), incarnation, number: 1 }).length +
    encodeControl({ type: 'beat', lineMs: 0, written: 1 }).length,
  messageRow: temporaryRowBytes(queuedKey(prefix, 1), queued),
  willRow: temporaryRowBytes(willKey(prefix), will),
  sessionRow: groupBytes({ type: 'put', key: sessionKey(prefix), value: session }) - groupBytes(),
  /** In a session's subscription list: the filter, its options and a separator. */
  subscription: message.topic.length + 2,
}

function groupBytes(...operations: StoreOperation[]): number {
  return Buffer.concat(encodeOperations('group', 1, operations)).length
}

/** Returns the bytes to write a row and to delete it. */
function temporaryRowBytes(key: string, value: Uint8Array): number {
  return groupBytes({ type: 'put', key, value }, { type: 'del', key }) - groupBytes()
}

function batchBytes(entries: EncodedEntry[]): number {
  return encodeRetainedFrame({ type: 'batch', time: 1, isLast: false, entries }).length
}

function deltaBytes(): number {
  const exact = new ExactChanges()
  exact.added(1, 2)
  const delta = { nodeId: 'node-12', incarnation, firstSequence: 1, generation: 1, exact, patterns: [] }
  return encodeStreamedDelta(Buffer.concat(encodeDeltas(delta))).length - EXACT_CHANGE_BYTES
}
