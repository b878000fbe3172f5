import type { Socket } from 'node:net'
import type { Stream } from '@libp2p/interface'
import type { ByteStream } from '../../core/ports/byte-stream.ts'
import { LeanStream } from './lean-muxer.ts'

/** The byte stream underneath a channel. */
export type ChannelCarrier = Pick<ByteStream, 'write' | 'destroy' | 'listen'>

/** Adapts a libp2p stream; `destroy` resets it. */
export function streamCarrier(stream: Stream): ChannelCarrier {
  return {
    write: bytes => stream.writeStatus === 'writable' && stream.send(bytes),
    destroy: () => {
      if (stream.status === 'open' || stream.status === 'closing') stream.abort(new Error('closed'))
    },
    listen: listener => {
      stream.addEventListener('drain', () => listener.onDrain())
      stream.addEventListener('remoteCloseWrite', () => listener.onClose(undefined))
      stream.addEventListener('close', event => listener.onClose(event.error?.message))
      stream.addEventListener('message', ({ data }) => {
        if (data instanceof Uint8Array) listener.onData(data)
        else for (const chunk of data) listener.onData(chunk)
      })
      if (stream instanceof LeanStream) stream.onChunk = chunk => listener.onData(chunk)
      // The stream may have closed while libp2p was still handing it over, before the close listener above was added.
      if (stream.status !== 'open') queueMicrotask(() => listener.onClose(undefined))
    },
  }
}

export function socketCarrier(socket: Socket): ChannelCarrier {
  return {
    write: bytes => socket.writable && socket.write(bytes),
    destroy: () => socket.destroy(),
    listen: listener => {
      socket
        .on('data', (chunk: Buffer) => listener.onData(chunk))
        .on('drain', () => listener.onDrain())
        .on('end', () => listener.onClose(undefined))
        .on('error', error => listener.onClose(error.message))
        .on('close', () => listener.onClose(undefined))
    },
  }
}
