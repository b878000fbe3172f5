import { isNodeId, isNodeIdValue, type Incarnation, type NodeId } from '../../core/ids.ts'
import { partialFormat } from '../../core/json-format.ts'
import { isInteger, isNumber, isObject, isString, listOf, objectOf } from '../../core/json-value.ts'
import { oneOf, optional, requiredFields, validFields } from '../../core/json-value.ts'
import type { CoordinationEntry } from '../../core/ports/coordination-store.ts'
import type { Member, MemberDescription, SettingFingerprints } from '../../core/ports/membership.ts'
import { isStorePosition } from '../../core/store-position.ts'
import { encodeRecord, parseRecord } from './json-record.ts'

const ADDRESSES_MAX = 64

export const isAddressList = listOf(isString, ADDRESSES_MAX)
const isTrue = oneOf(true)
const syncShape = { at: optional(isNodeIdValue), behindSinceMs: optional(isInteger) }

const requiredShape = {
  peerId: isString,
  addresses: isAddressList,
  state: oneOf('joining', 'ready', 'draining'),
  version: isString,
  mqttAddress: isString,
  adminUrl: isString,
  startedAtMs: isNumber,
}

/** An invalid value of one of these fields counts as absent. */
const optionalShape = {
  isPending: isTrue,
  dataDirId: isString,
  lockId: isString,
  gaps: listOf(isStorePosition),
  replicasSetAside: isNumber,
  claimedEpoch: isNumber,
  load: objectOf({ connections: isInteger, sessions: isInteger, subscriptions: isInteger }),
  health: isString,
  lacksHeadroom: isTrue,
  isDiskStalled: isTrue,
  isDiskDepleted: isTrue,
  spareDiskBytes: isNumber,
  largestBacklogBytes: isNumber,
  isHandingOver: isTrue,
  damage: isString,
  progress: isString,
  access: isString,
  settings: isFingerprints,
  machine: isNodeIdValue,
  isDedicated: isTrue,
  zone: isNodeIdValue,
  hasReplicationFactorThree: isTrue,
  replica: objectOf({ ...syncShape, replicas: optional(listOf(objectOf(syncShape))) }),
  promotedReplica: isNodeIdValue,
  protocolLevel: isNumber,
  routedResizeNumber: isNumber,
  retainedMessagesDefault: isInteger,
  retainedBytesDefault: isInteger,
  hasReceipts: isTrue,
  retainedRole: oneOf('leaving', 'reader', 'loading'),
}

const format = partialFormat<MemberDescription>({
  hasReplicationFactorThree: 'wantsThreeCopies',
  replica: 'copy',
  promotedReplica: 'standIn',
  routedResizeNumber: 'routedGrowth',
})

/** Encodes a member key's value as JSON, so that it is readable with `etcdctl get`. */
export function encodeMember(description: MemberDescription): Uint8Array {
  return encodeRecord(format.toJson(description))
}

/** Returns undefined if the value is malformed. Unknown fields are ignored. */
export function decodeMember(
  nodeId: NodeId,
  incarnation: Incarnation,
  value: Uint8Array,
): Member | undefined {
  const fields = { ...format.fromJson(parseRecord(value) ?? {}) }
  const required = requiredFields(fields, requiredShape)
  if (required === undefined || !isNodeId(nodeId)) return undefined
  return { nodeId, incarnation, ...required, ...validFields(fields, optionalShape) }
}

/** Returns the entries of the members that are not pending. */
export function withoutPending(entries: readonly CoordinationEntry[]): readonly CoordinationEntry[] {
  return entries.filter(({ value }) => parseRecord(value)?.['isPending'] !== true)
}

function isFingerprints(value: unknown): value is SettingFingerprints {
  return isObject(value) && Object.values(value).every(isString)
}
