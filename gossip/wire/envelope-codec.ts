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

const CHANNELS: readonly RelayedChannel[] = ['forward', 'interest']

export function writeEnvelope(writer: ByteWriter, { channel, origin, targets, frame }: Envelope): void {
  writer.uint8(CHANNELS.indexOf(channel)).uint64(origin).uint16(targets.length)
  for (const target of targets) writer.uint64(target)
  writer.uint16(frame.length).raw(frame)
}

export function readEnvelope(reader: ByteReader): Envelope {
  return {
    channel: CHANNELS[reader.uint8()] ?? malformed(),
    origin: reader.uint64(),
    targets: reader.list(() => reader.uint64(), reader.uint16()),
    frame: reader.raw(reader.uint16()),
  }
}
