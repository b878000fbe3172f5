/** The ASK_DEMAND, ASK_SPACE and DEMAND frames (WIRE.md). Decoders return undefined for a malformed frame. */
import { ByteReader, malformed } from '../../core/byte-reader.ts'
import { ByteWriter } from '../../core/byte-writer.ts'
import type { SharedTarget } from '../../core/ports/routing.ts'
import type { BacklogEntry } from '../../core/shared-members.ts'
import { frameKind } from './forward-frames.ts'

/** Describes waiting messages of one shared subscription. */
export interface DemandQuery extends SharedTarget {
  readonly messages: readonly BacklogEntry[]
  /** Set if the messages are orphaned, so that they need only space in a member's queue. */
  readonly isForOrphans?: boolean
}

/** In the order of their codes. `later` means that the members which the message could go to are busy. */
const VERDICTS = ['no', 'later', 'yes'] as const
export type Verdict = (typeof VERDICTS)[number]

/** A node's response to a `DemandQuery`. */
export interface Demand {
  /** How many of the messages the node can take in total. */
  credit: number
  readonly verdicts: readonly Verdict[]
}

export function isDemandFrame(kind: number | undefined): boolean {
  return kind === frameKind.askDemand || kind === frameKind.askSpace || kind === frameKind.demand
}

export function encodeDemandQuery(
  id: number,
  { group, filter, messages, isForOrphans }: DemandQuery,
): Uint8Array {
  const kind = isForOrphans === true ? frameKind.askSpace : frameKind.askDemand
  const writer = new ByteWriter().uint8(kind).uint64(id).text(group).text(filter)
  for (const { ticket, topic, packetBytes } of messages) writer.uint32(ticket).text(topic).uint32(packetBytes)
  return writer.bytes()
}

export function decodeDemandQuery(frame: Uint8Array): (DemandQuery & { readonly id: number }) | undefined {
  return new ByteReader(frame.subarray(1)).readAll(reader => ({
    id: reader.uint64(),
    ...(frame[0] === frameKind.askSpace && { isForOrphans: true }),
    group: reader.text(),
    filter: reader.text(),
    messages: reader.list(() => ({
      ticket: reader.uint32(),
      topic: reader.text(),
      packetBytes: reader.uint32(),
    })),
  }))
}

export function encodeDemand(id: number, { credit, verdicts }: Demand): Uint8Array {
  const writer = new ByteWriter().uint8(frameKind.demand).uint64(id).uint32(credit)
  for (const verdict of verdicts) writer.uint8(VERDICTS.indexOf(verdict))
  return writer.bytes()
}

export function decodeDemand(frame: Uint8Array): (Demand & { readonly id: number }) | undefined {
  return new ByteReader(frame.subarray(1)).readAll(reader => ({
    id: reader.uint64(),
    credit: reader.uint32(),
    verdicts: reader.list(() => VERDICTS[reader.uint8()] ?? malformed()),
  }))
}
