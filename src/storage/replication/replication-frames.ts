/*
 * Codec for the frames between a store's owner and its replica host on the `copies` channel (WIRE.md).
 *
 * Keys and names are UTF-8 with a 4-byte length prefix; group numbers, incarnations and times are IEEE doubles, exact to 2^53. A long
 * write group or index is split into several frames, all but the last with the `hasMore` flag.
 */
import { double, encode, flag, integer, list, optional, struct } from '../../../core/byte-layout.ts'
import type { Layout, ValueOf } from '../../../core/byte-layout.ts'
import { ByteReader } from '../../../core/byte-reader.ts'
import { ByteWriter } from '../../../core/byte-writer.ts'
import type { StoreOperation } from '../../../core/ports/storage/store.ts'
import type { FetchedRows } from '../integrity/copy-rows.ts'

/** An extra heartbeat tells the hosts of a local commit. It waits this long for the next group, to share its socket write. */
export const WRITTEN_NOTICE_MS = 5

/** One row of a resync: a key of the owner's store and the fingerprint of its value. */
export interface IndexRow {
  readonly key: string
  readonly fingerprint: bigint
}

/** The state of a replica. `name` is empty while the replica is incomplete. */
export interface ReplicaState {
  readonly name: string
  /** The owner incarnation whose groups the replica has, up to `number`; 0 if the replica is incomplete, or to force a full comparison. */
  readonly incarnation: number
  readonly number: number
}

/** Relates a replica's state to the owner's change log, so that a restarted owner can resync only the changed rows. */
export interface ReplicaOrigin {
  /** Identifies the opening of the owner's store (`ChangeLog.run`) that the replica's `number` refers to. */
  readonly run: string
  /** The replica host knows the keys of every write group above this number. */
  readonly keysKnownAbove: number
}

const unsigned = integer(0)
const finite: Layout<number> = { ...double, read: reader => reader.finite() }
const text: Layout<string> = {
  read: reader => reader.text(4),
  write: (writer, value) => writer.text(value, 4),
}

const controlLayouts = {
  /** From the owner when the link comes up or it chooses this replica host: requests the replica's state. */
  ask: struct({}),
  /** Starts a resync: index rows for all the owner's replicated keys follow in key order, while groups continue. */
  compare: struct({}),
  /** Starts a resync of changed rows only, and requests the keys of the groups above `number`, which the owner has lost. */
  resume: struct({ number: unsigned, run: text }),
  /** From the replica host: the keys of an index frame whose rows the owner must resend, or the keys that `resume` requested. */
  need: struct({ keys: list(text) }),
  /** Ends a resync: the replica is complete once it has the groups up to this number. */
  level: struct({ number: unsigned, run: optional(text) }),
  /** The owner's heartbeat, with its current `Timeline` time and the last group that its own disk has committed. */
  beat: struct({ lineMs: finite, written: optional(unsigned) }),
  /** Requests the rows of a `KeyRange` for the repair of a damaged copy. */
  fetch: struct({
    id: unsigned,
    /** True if the owner asks for rows of its replica; false if the replica host asks for the owner's. */
    isFromOwner: flag,
    /** See `FetchRows`. */
    isContinued: flag,
    from: text,
    to: text,
  }),
  /** The owner gave up damaged rows at this position, while the receiver was unreachable. */
  loss: struct({ incarnation: unsigned, number: unsigned }),
}

type ControlType = keyof typeof controlLayouts

type ControlFrame = {
  [Type in ControlType]: { readonly type: Type } & ValueOf<(typeof controlLayouts)[Type]>
}[ControlType]

export type FetchRequest = ValueOf<typeof controlLayouts.fetch>

export type ReplicationFrame =
  | ControlFrame
  /** `group`: a group of writes. `rows` (with number 0): resynced rows, which `need` requested or the owner's change log lists. */
  | {
      readonly type: 'group' | 'rows'
      readonly number: number
      readonly operations: readonly StoreOperation[]
      readonly hasMore: boolean
    }
  | { readonly type: 'index'; readonly rows: readonly IndexRow[]; readonly hasMore: boolean }
  /** From the replica host, in response to `ask` and `level`, and after committing groups outside a resync. */
  | ({ readonly type: 'state'; readonly origin: ReplicaOrigin | undefined } & ReplicaState)
  | ({ readonly type: 'fetched'; readonly id: number } & FetchedRows)

const types = [
  'ask',
  'group',
  'rows',
  'compare',
  'index',
  'level',
  'state',
  'need',
  'beat',
  'resume',
  'fetch',
  'fetched',
  'loss',
] as const

/** Target size of a `group` or `rows` frame, which exceeds it by at most one operation. */
const FRAME_BYTES = 256 * 1024
const HEAD_BYTES = 1 + 1 + 8
const NO_VALUE = 0xffff_ffff

/** Encodes a write group or resynced rows as one or more frames. */
export function encodeOperations(
  type: 'group' | 'rows',
  number: number,
  operations: readonly StoreOperation[],
): readonly Uint8Array[] {
  const frames: Uint8Array[] = []
  for (let from = 0; from < operations.length || frames.length === 0;) {
    let bytes = HEAD_BYTES
    let to = from
    for (; to < operations.length && (to === from || bytes < FRAME_BYTES); to++)
      bytes += operationBytes(operations[to] as StoreOperation)
    const writer = begin(type, to < operations.length, bytes).double(number)
    frames.push(writer.list(operations.slice(from, to), writeOperation).bytes())
    from = to
  }
  return frames
}

export function encodeIndex(rows: readonly IndexRow[], hasMore: boolean): Uint8Array {
  const writer = begin('index', hasMore)
  for (const { key, fingerprint } of rows) writer.text(key, 4).bigUint64(fingerprint)
  return writer.bytes()
}

export function encodeState({ name, incarnation, number }: ReplicaState, origin?: ReplicaOrigin): Uint8Array {
  const writer = begin('state').double(incarnation).double(number).text(name, 4)
  if (origin !== undefined) writer.double(origin.keysKnownAbove).text(origin.run, 4)
  return writer.bytes()
}

export function encodeControl(frame: ControlFrame): Uint8Array {
  return encode<unknown>(controlLayouts[frame.type], frame, begin(frame.type))
}

/** Encodes as many of the rows as fit in one frame. */
export function encodeFetched(id: number, { isCurrent, isIntact, rows }: FetchedRows): Uint8Array {
  const writer = begin('fetched').double(id).uint8(Number(isCurrent)).uint8(Number(isIntact))
  let bytes = 0
  for (const [key, value] of rows) {
    const operation = { type: 'put', key, value } as const
    writeOperation(writer, operation)
    bytes += operationBytes(operation)
    if (bytes >= FRAME_BYTES) break
  }
  return writer.bytes()
}

/** Returns undefined for an invalid frame. Decoded values are views of `bytes`. */
export function decodeReplicationFrame(bytes: Uint8Array): ReplicationFrame | undefined {
  const frame = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  return new ByteReader(frame).readAll(readFrame)
}

function readFrame(reader: ByteReader): ReplicationFrame | undefined {
  const frame = readFields(reader)
  if (!reader.isAtEnd) reader.rest() // fields that a later version added
  return frame
}

function readFields(reader: ByteReader): ReplicationFrame | undefined {
  const type = types[reader.uint8()]
  const hasMore = reader.uint8() === 1
  switch (type) {
    case 'group':
    case 'rows':
      return { type, number: reader.integer(), operations: reader.list(readOperation), hasMore }
    case 'index': {
      const rows = reader.list(() => ({ key: reader.text(4), fingerprint: reader.bigUint64() }))
      return { type, rows, hasMore }
    }
    case 'state': {
      const state = { incarnation: reader.integer(), number: reader.integer(), name: reader.text(4) }
      const origin = reader.isAtEnd ? undefined : { keysKnownAbove: reader.integer(), run: reader.text(4) }
      return { type, ...state, origin }
    }
    case 'fetched': {
      const head = { id: reader.integer(), isCurrent: reader.uint8() === 1, isIntact: reader.uint8() === 1 }
      return {
        type,
        ...head,
        rows: reader.list(() => [reader.text(4), reader.raw(reader.uint32())] as const),
      }
    }
    default:
      return type && ({ type, ...controlLayouts[type].read(reader) } as ControlFrame)
  }
}

function readOperation(reader: ByteReader): StoreOperation {
  const key = reader.text(4)
  const length = reader.uint32()
  return length === NO_VALUE ? { type: 'del', key } : { type: 'put', key, value: reader.raw(length) }
}

function writeOperation(writer: ByteWriter, operation: StoreOperation): void {
  writer.text(operation.key, 4)
  if (operation.type === 'del') writer.uint32(NO_VALUE)
  else writer.uint32(operation.value.length).raw(operation.value)
}

function operationBytes(operation: StoreOperation): number {
  return 8 + Buffer.byteLength(operation.key) + (operation.type === 'put' ? operation.value.length : 0)
}

function begin(type: ReplicationFrame['type'], hasMore = false, capacity = 128): ByteWriter {
  return new ByteWriter(capacity).uint8(types.indexOf(type)).uint8(Number(hasMore))
}
