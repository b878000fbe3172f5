/**
 * The cluster's subscription mode record in the coordination store, and nodes' acknowledgements of switch phases.
 *
 * Pure: encoding, decoding and state transitions. Invariant: each transition increments the record's own `epoch` (not the store epoch),
 * so an acknowledgement of one phase is never mistaken for that of another.
 */
import type { NodeId } from '../../core/ids.ts'
import { isFiniteNumber, isInteger, isObject, isString } from '../../core/json-value.ts'
import { listOf, oneOf, optional, requiredFields, where } from '../../core/json-value.ts'
import type {
  FeedPlan,
  PastSwitch,
  SubscriptionMode,
  SwitchPhase,
  SwitchStatus,
} from '../../core/ports/subscription-mode.ts'
import type { SettingKind } from '../settings/setting-kind.ts'
import { encodeRecord, parseRecord } from './json-record.ts'

export const SWITCH_PHASES: readonly SwitchPhase[] = ['write-both', 'compare', 'cut-over', 'stop-old']
const MEMBERS_MAX = 4096

export interface RecordedSwitch extends Omit<SwitchStatus, 'done' | 'members'> {
  /** Members when the phase began, as `<node>/<incarnation>`. */
  readonly lives: readonly string[]
}

export interface ModeRecord {
  readonly mode: SubscriptionMode
  readonly epoch: number
  readonly current: RecordedSwitch | undefined
  readonly last: PastSwitch | undefined
}

/** An incarnation's progress in a switch phase; `epoch` is that of the phase's mode record. */
export interface ModeAck {
  readonly epoch: number
  readonly compared: readonly string[]
  readonly fault: string | undefined
}

const isMode = oneOf('gossip', 'etcd')
const isEpoch = where(isInteger, epoch => epoch >= 1)
const isTexts = listOf(isString, MEMBERS_MAX)

const switchShape = {
  from: isMode,
  to: isMode,
  phase: oneOf(...SWITCH_PHASES),
  startedAtMs: isFiniteNumber,
  phaseAtMs: isFiniteNumber,
  requestedBy: isString,
  lives: isTexts,
}

export const modeSetting: SettingKind = {
  name: 'mode',
  prefix: keys => keys.mode,
  isAlwaysMerged: true,
  /** A switch in progress counts as complete: the incarnations that it waits for do not exist after an import. */
  merge(imported, stored) {
    const ours = decodeMode(imported)
    if (ours === undefined) return {}
    const mode = ours.current?.to ?? ours.mode
    if (stored === undefined)
      return { write: encodeMode({ ...ours, mode, epoch: ours.epoch + 1, current: undefined }) }
    const theirs = decodeMode(stored)
    return theirs && (theirs.current?.to ?? theirs.mode) !== mode ? { conflict: mode } : {}
  },
}

export function encodeMode(record: ModeRecord): Uint8Array {
  return encodeRecord(record)
}

export function encodeAck(ack: ModeAck): Uint8Array {
  return encodeRecord(ack)
}

/** Returns undefined if the value is malformed. Unknown fields are ignored. */
export function decodeMode(value: Uint8Array): ModeRecord | undefined {
  const { mode, epoch, current, last } = parseRecord(value) ?? {}
  if (!isMode(mode) || !isEpoch(epoch)) return undefined
  const under = requiredFields(current, switchShape)
  if (current !== undefined && (under?.from !== mode || under.to === mode)) return undefined
  return { mode, epoch, current: under, last: decodePast(last) }
}

export function decodeAck(value: Uint8Array): ModeAck | undefined {
  return requiredFields(parseRecord(value), { epoch: isEpoch, compared: isTexts, fault: optional(isString) })
}

/** Returns the channels (gossip, etcd) on which a node must write, read and compare subscriptions under this record. */
export function planOf({ mode, current }: ModeRecord): FeedPlan {
  if (current === undefined) return { writes: [mode], reads: [mode], compares: undefined }
  const { from, to, phase } = current
  const both = [from, to]
  switch (phase) {
    case 'write-both':
      return { writes: both, reads: [from], compares: undefined }
    case 'compare':
      return { writes: both, reads: [from], compares: to }
    case 'cut-over':
      return { writes: both, reads: both, compares: undefined }
    case 'stop-old':
      return { writes: [to], reads: both, compares: undefined }
  }
}

export function beginSwitch(
  before: ModeRecord,
  by: { readonly to: SubscriptionMode; readonly nodeId: NodeId; readonly lives: readonly string[] },
  nowMs: number,
): ModeRecord {
  const { mode: from, epoch, last } = before
  const { to, nodeId: requestedBy, lives } = by
  const phase = 'write-both'
  const current = { from, to, phase, startedAtMs: nowMs, phaseAtMs: nowMs, requestedBy, lives } as const
  return { mode: from, epoch: epoch + 1, current, last }
}

/** Returns the record that follows once every member has completed the current phase. */
export function nextPhase(
  before: ModeRecord,
  current: RecordedSwitch,
  lives: readonly string[],
  nowMs: number,
): ModeRecord {
  const phase = SWITCH_PHASES[SWITCH_PHASES.indexOf(current.phase) + 1]
  if (phase === undefined) return ended(before, current, undefined, nowMs)
  return { ...before, epoch: before.epoch + 1, current: { ...current, phase, phaseAtMs: nowMs, lives } }
}

/** Returns the record that takes a switch to gossip straight to `cut-over`; undefined unless such a switch is in an earlier phase. */
export function withoutComparison(before: ModeRecord, nowMs: number): ModeRecord | undefined {
  const { current, epoch } = before
  if (current?.to !== 'gossip' || current.phase === 'cut-over' || current.phase === 'stop-old')
    return undefined
  return { ...before, epoch: epoch + 1, current: { ...current, phase: 'cut-over', phaseAtMs: nowMs } }
}

/** Returns the record that aborts a switch. Throws in `stop-old`, when nodes may already have stopped writing in the old mode. */
export function aborted(
  before: ModeRecord,
  current: RecordedSwitch,
  reason: string,
  nowMs: number,
): ModeRecord {
  if (current.phase === 'stop-old') throw new Error('cannot abort a switch after its old feed has stopped')
  return ended(before, current, reason, nowMs)
}

function ended(
  { epoch }: ModeRecord,
  { from, to, startedAtMs }: RecordedSwitch,
  reason: string | undefined,
  endedAtMs: number,
): ModeRecord {
  const outcome = reason === undefined ? 'switched' : 'aborted'
  const last = { epoch: epoch + 1, from, to, outcome, reason, startedAtMs, endedAtMs } as const
  return { mode: reason === undefined ? to : from, epoch: epoch + 1, current: undefined, last }
}

function decodePast(value: unknown): PastSwitch | undefined {
  if (!isObject(value)) return undefined
  const { epoch, from, to, outcome, reason, startedAtMs, endedAtMs } = value
  if (!isEpoch(epoch) || !isMode(from) || !isMode(to)) return undefined
  if (!isFiniteNumber(startedAtMs) || !isFiniteNumber(endedAtMs)) return undefined
  if (outcome !== 'switched' && outcome !== 'aborted') return undefined
  return { epoch, from, to, outcome, reason: isString(reason) ? reason : undefined, startedAtMs, endedAtMs }
}
