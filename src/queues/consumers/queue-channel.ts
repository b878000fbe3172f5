/**
 * Messages between nodes about durable queues and their consumers, on the `session` channel (coordination/WIRE.md).
 *
 * Messages sent to one node in the same event loop turn are batched into frames, because the number of frames is rate limited per member.
 */
import type { NodeId } from '../../../core/ids.ts'
import { objectFormat, partialFormat } from '../../../core/json-format.ts'
import type { Clock } from '../../../core/ports/clock.ts'
import type { PeerTransport } from '../../../core/ports/peer-transport.ts'
import type { QueueFrame } from '../../../core/ports/queues.ts'
import type { Publication } from '../../../core/publication.ts'
import { ByteReader, malformed } from '../../../core/byte-reader.ts'
import type { SessionChannel } from '../../../coordination/transfer/session-channel.ts'

const QUEUE_BYTE = 0x51
const LENGTH_BYTES = 4
/** No more messages are added to a frame once it reaches this size; the last one added may take it beyond. */
const FRAME_BYTES = 256 * 1024
/** Retry delay when the link's send queue is full. */
const RETRY_MS = 10

interface Head {
  readonly frame: Exclude<QueueFrame, GiveFrame> | Omit<GiveFrame, 'publication'>
  readonly publication?: Omit<Publication, 'payload' | 'properties'> & { readonly propertiesBytes: number }
}

type GiveFrame = Extract<QueueFrame, { readonly type: 'give' }>

const headFormat = objectFormat<Head>({
  frame: ['frame', partialFormat<Head['frame']>({ attachmentId: 'taker' })],
  publication: ['publication', partialFormat<NonNullable<Head['publication']>>({ resizeNumber: 'growth' })],
})

interface QueueChannelPorts {
  readonly channel: SessionChannel
  readonly transport: Pick<PeerTransport, 'isUp'>
  readonly clock: Clock
}

/** Frames arrive in order while a link stays up. */
export class QueueChannel {
  readonly #ports: QueueChannelPorts
  readonly #waiting = new Map<NodeId, Uint8Array[]>()
  #onFrame: (from: NodeId, frame: QueueFrame) => void = () => undefined

  constructor(ports: QueueChannelPorts) {
    this.#ports = ports
    ports.channel.onBytes(QUEUE_BYTE, (from, bytes) => {
      const frames = new ByteReader(bytes).readAll(reader => reader.list(readMessage))
      for (const frame of frames ?? []) this.#onFrame(from.nodeId, frame)
      return frames !== undefined
    })
  }

  onFrame(listener: (from: NodeId, frame: QueueFrame) => void): void {
    this.#onFrame = listener
  }

  /** Returns false if the link is down. */
  send(nodeId: NodeId, frame: QueueFrame): boolean {
    const { transport, clock } = this.#ports
    if (!transport.isUp(nodeId)) return false
    const waiting = this.#waiting.get(nodeId)
    if (waiting === undefined) {
      this.#waiting.set(nodeId, [encode(frame)])
      clock.defer(() => this.#flush(nodeId))
    } else {
      waiting.push(encode(frame))
    }
    return true
  }

  /** Sends the queued messages. None is dropped while the link is up. */
  #flush(nodeId: NodeId): void {
    const { transport, channel, clock } = this.#ports
    const waiting = this.#waiting.get(nodeId) ?? []
    let start = 0
    while (start < waiting.length && transport.isUp(nodeId)) {
      let end = start
      for (let bytes = 0; end < waiting.length && bytes < FRAME_BYTES; end++)
        bytes += waiting[end]?.length ?? 0
      if (
        !channel.sendBytes(nodeId, Buffer.concat([Uint8Array.of(QUEUE_BYTE), ...waiting.slice(start, end)]))
      ) {
        this.#waiting.set(nodeId, waiting.slice(start))
        clock.schedule(RETRY_MS, () => this.#flush(nodeId))
        return
      }
      start = end
    }
    this.#waiting.delete(nodeId)
  }
}

/** Layout: length, head length, head as JSON, then the properties and payload if the message carries a publication (type `give`). */
function encode(frame: QueueFrame): Uint8Array {
  const head: Head = frame.type === 'give' ? headOf(frame) : { frame }
  const text = Buffer.from(JSON.stringify(headFormat.toJson(head)))
  const { properties = EMPTY, payload = EMPTY } = frame.type === 'give' ? frame.publication : {}
  const start = Buffer.alloc(2 * LENGTH_BYTES)
  start.writeUInt32BE(LENGTH_BYTES + text.length + properties.length + payload.length, 0)
  start.writeUInt32BE(text.length, LENGTH_BYTES)
  return Buffer.concat([start, text, properties, payload])
}

function headOf({ publication: { payload: _, properties, ...rest }, ...frame }: GiveFrame): Head {
  return { frame, publication: { ...rest, propertiesBytes: properties?.length ?? 0 } }
}

function readMessage(reader: ByteReader): QueueFrame {
  const bytes = reader.raw(reader.uint32())
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  if (buffer.length < LENGTH_BYTES) return malformed()
  const headEnd = LENGTH_BYTES + buffer.readUInt32BE(0)
  let head: Partial<Head>
  try {
    head = headFormat.fromJson(JSON.parse(buffer.toString('utf8', LENGTH_BYTES, headEnd)) as object)
  } catch {
    return malformed()
  }
  const { frame, publication } = head
  if (!frame) return malformed()
  if (frame.type !== 'give') return frame
  if (publication === undefined) return malformed()
  const { propertiesBytes, ...rest } = publication
  // Copy, because a view would keep the whole network chunk in memory.
  const content = Uint8Array.from(buffer.subarray(headEnd))
  return {
    ...frame,
    publication: {
      ...rest,
      expiresAtMs: rest.expiresAtMs ?? undefined,
      properties: propertiesBytes === 0 ? undefined : content.subarray(0, propertiesBytes),
      payload: content.subarray(propertiesBytes),
    },
  }
}

const EMPTY = new Uint8Array()
