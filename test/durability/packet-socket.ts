import { connect, type Socket } from 'node:net'
import { generate, parser, type Packet } from 'mqtt-packet'
import type { MqttVersion } from '../support/raw-packet.ts'

/** A connection that passes received packets to its owner and never responds by itself. */
export class PacketSocket {
  readonly #socket: Socket
  readonly #version: MqttVersion
  isClosed = false

  /**
   * Connects to a loopback port or a Unix socket path. `onPacket` is called for each packet, and `onClose` once,
   * whichever side closes.
   */
  constructor(
    target: number | string,
    version: MqttVersion,
    onPacket: (packet: Packet) => void,
    onClose: () => void,
  ) {
    this.#version = version
    this.#socket = typeof target === 'string' ? connect(target) : connect(target, '127.0.0.1')
    this.#socket.setNoDelay(true)
    const packets = parser({ protocolVersion: version })
    packets.on('packet', packet => {
      if (!this.isClosed) onPacket(packet)
    })
    this.#socket.on('data', (chunk: Buffer) => packets.parse(chunk))
    // Treat a connection reset like any other close.
    this.#socket.on('error', () => {})
    this.#socket.on('close', () => {
      this.isClosed = true
      onClose()
    })
  }

  /** Sends packets in one write. */
  send(...packets: readonly Packet[]): void {
    if (packets.length === 0 || this.isClosed) return
    this.#socket.write(
      Buffer.concat(packets.map(packet => generate(packet, { protocolVersion: this.#version }))),
    )
  }

  /** Pauses or resumes reading, to simulate a stalled client. */
  setReading(isReading: boolean): void {
    if (isReading) this.#socket.resume()
    else this.#socket.pause()
  }

  /** Closes the connection without DISCONNECT and discards any further packets. */
  drop(): void {
    this.isClosed = true
    this.#socket.destroy()
  }
}
