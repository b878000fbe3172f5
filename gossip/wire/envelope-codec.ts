import { malformed, type ByteReader } from '../../core/byte-reader.ts'
import type { ByteWriter } from '../../core/byte-writer.ts'
import type { Incarnation } from '../../core/ids.ts'
import type { RelayedChannel } from '../../core/ports/control-relay.ts'

/** A relayed frame. Members are named by their incarnations, which are unique in the cluster. */
export interface Envelope {
  readonly channel: RelayedChannel
  readonly origin: Incarnation
  readonly targets: readonly Incarnation[]
  readonly frame: Uint8Array
}

/** Replaces one envelope per member: all `members` have applied the changes of `target` up to `sequence`. */
export interface MergedAcknowledgement {
  readonly channel: 'applied'
  readonly target: Incarnation
  readonly sequence: number
  readonly members: Incarnation[]
}

export type RelayedRecord = Envelope | MergedAcknowledgement

const CHANNELS: readonly RelayedRecord['channel'][] = ['forward', 'interest', 'applied']

export function writeEnvelope(writer: ByteWriter, { channel, origin, targets, frame }: Envelope): void {
  writer.uint8(CHANNELS.indexOf(channel)).uint64(origin).uint16(targets.length)
  for (const target of targets) writer.uint64(target)
  writer.uint16(frame.length).raw(frame)
}

export function writeAcknowledgement(writer: ByteWriter, merged: MergedAcknowledgement): void {
  writer.uint8(CHANNELS.indexOf(merged.channel)).uint64(merged.target).uint16(merged.members.length)
  for (const member of merged.members) writer.uint64(member)
  writer.uint64(merged.sequence)
}

export function readRelayedRecord(reader: ByteReader): RelayedRecord {
  const channel = CHANNELS[reader.uint8()] ?? malformed()
  const one = reader.uint64()
  const several = reader.list(() => reader.uint64(), reader.uint16())
  return channel === 'applied'
    ? { channel, target: one, members: several, sequence: reader.uint64() }
    : { channel, origin: one, targets: several, frame: reader.raw(reader.uint16()) }
}
